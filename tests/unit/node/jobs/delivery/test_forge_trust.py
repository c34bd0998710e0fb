"""Whose words on a forge count, and which secrets stay away from it and from agents."""

from __future__ import annotations

import json
from contextlib import nullcontext
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from mesh.base.errors import PeerFault, Refused
from node.base.git.command import GitFailed
from node.jobs import engine
from node.jobs.branch.base import Base
from node.jobs.branch.branch import JobBranch
from node.jobs.delivery import fixes, texts, transports
from node.jobs.delivery.branches import Branches
from node.jobs.delivery.find_forge import ForgeSettings
from node.jobs.delivery.forge import Check, Comment, Denied, Forge
from node.jobs.delivery.remote import RemoteGit
from node.jobs.plan.agent_reports import REASONS_CHARS_MAX
from node.jobs.plan.plan import Plan, StepPlan
from node.jobs.state.stack import Layer, Site
from node.jobs.work.model import parse_judgement_untrusted
from tests.support.fakes.job_home import refused, returning
from tests.support.fakes.job_lines import JOB, JobLine, make_context
from tests.support.fakes.secrets import CANARY
from tests.support.fakes.trees import git, make_repository, write

KEY = "ghp_" + "Ab3dE6gH9jK2mN5pQ8sT1vW4yZ7bC0eF3hJ6"
SITE = Site("github", "https://github.com", "ana/shop", "origin", "main")


def forge_with(replies: dict[str, object]) -> Forge:
    """Make a forge that answers by the start of a path, and else with an empty list."""

    async def request(method, path, body):
        rest = f"{method} {path.removeprefix('repos/ana/shop')}"
        return 200, json.dumps(next((one for start, one in replies.items() if rest.startswith(start)), [])).encode()

    return Forge(SITE, SimpleNamespace(request=request))


def pull(number: int, repository: int) -> dict[str, object]:
    head = {"ref": "stage", "repo": {"id": repository}}
    return {"number": number, "state": "open", "head": head, "base": {"ref": "main", "repo": {"id": 1}}}


async def test_a_branch_gets_one_pull_request_and_that_of_a_fork_is_not_taken_for_it():
    forge = forge_with({"GET /pulls": [pull(1, 1), pull(2, 99)], "POST /pulls": pull(3, 1)})
    assert (await forge.open("stage", "main", "Title", "")).number == 1


async def test_only_a_person_who_may_write_has_a_say():
    users = [{"login": "ben", "id": 1}, {"login": "ci-bot", "id": 2}, {"login": "app", "id": 3, "type": "Bot"}]
    remarks = [{"id": at, "user": user, "body": "Do it."} for at, user in enumerate(users, 1)]
    forge = forge_with({"GET /issues": remarks, "GET /collaborators/ben": {"permission": "read"}})
    assert [one.author for one in await forge.comments(1)] == ["ben", "", ""]
    assert await forge.may_write("ben") is False


def test_a_key_reaches_neither_a_fixing_agent_nor_a_pull_request():
    plan = Plan((StepPlan("a", run="make", title=f"Use {KEY}"),), name=f"Use {KEY}")
    job = engine.new_job(JOB, project="shop", text="tasks", base="base", now=1, plan=plan)
    written = (
        texts.ci_prompt([Check("tests", "failure", f"Use {KEY}")]),
        texts.review_prompt([Comment("c1", "ben", f"Use {KEY}")]),
        texts.title_of(replace(job, steps={"a": replace(job.steps["a"], plan=StepPlan("a"))}), ["a"], 1),
        texts.body_of(job, Layer("Title", ("a",), 0, "stage", "head", "base", "main"), None),
    )
    assert [("Use" in text, KEY in text) for text in written] == [(True, False)] * 4


@pytest.mark.parametrize("padding", range(60, 200, 7))
def test_no_cut_of_a_title_leaves_the_start_of_a_password(padding: int):
    text = "a" * padding + " https://ana:hunter2Canary99@forge.localhost"
    written = []
    for name, title in ((text, ""), ("", text)):
        plan = Plan((StepPlan("a", run="make", title=title),), name=name)
        job = engine.new_job(JOB, project="shop", text="tasks", base="base", now=1, plan=plan)
        written.append(texts.title_of(job, ["a"], 1))
        written.append(texts.body_of(job, Layer("Title", ("a",), 0, "stage", "head", "base", "main"), None))
    assert [("aaa" in one, "hunt" in one) for one in written] == [(True, False)] * 4


def test_no_cut_of_a_log_or_of_a_model_s_reasons_leaves_a_part_of_a_password():
    end = "hunter2Canary99@forge.localhost\nerror: no access\n".ljust(20_000, ".")
    assert "hunt" not in texts.ci_prompt([Check("tests", "failure", f"https://ana:{end}")])
    reasons = " https://ana:hunter2Canary99".rjust(REASONS_CHARS_MAX, ".") + "@forge.localhost"
    reply = {"choices": [{"message": {"content": json.dumps({"verdict": "fail", "reasons": reasons})}}]}
    passed, [reason] = parse_judgement_untrusted(json.dumps(reply).encode())
    assert (passed, "https://" in reason, "hunt" in reason) == (False, True, False)


def test_a_key_in_the_words_of_a_forge_reaches_neither_the_inbox_nor_an_error():
    layer = Layer("Title", ("a",), 0, "stage", "head", "base", "main")
    site = SimpleNamespace(kind="github", url="https://forge.localhost", repository="ana/shop")
    written = (
        fixes._about_red(layer, [Check("tests", "failure", f"Use {KEY}")]),
        Denied(site, 403, json.dumps({"message": f"Use {KEY}"}).encode()).said,
    )
    assert [("Use" in text, KEY in text) for text in written] == [(True, False)] * 2


@pytest.fixture
def job(tmp_path):
    """A job whose repository has the remote ``origin``, which a stand-in for ssh finds in ``tmp_path``."""
    top, context = make_repository(tmp_path / "repo", {"a": ""}), make_context(tmp_path)
    write(tmp_path, {"ssh": f'for command; do :; done\ncd "{tmp_path}" && exec sh -c "$command"\n'})
    context.environment |= {"GIT_SSH_COMMAND": f'sh "{tmp_path}/ssh"', "GIT_SSH_VARIANT": "simple"}
    git(top, "remote", "add", "origin", "forge.localhost:ana/shop")
    return JobLine(JobBranch(context, JOB, Base(str(top), str(top / ".git/objects"), git(top, "rev-parse", "HEAD"))))


async def test_a_push_overwrites_nothing_runs_no_hook_and_goes_only_to_the_known_address(job, tmp_path):
    theirs = job.result({"a": "theirs"})
    git(job.top, "branch", "stage", theirs)
    git(tmp_path, "clone", "-q", "--bare", "--template=", "repo", "ana/shop")
    write(job.top, {".git/hooks/pre-push": "#!/bin/sh\ntouch ran\n"})
    (job.top / ".git/hooks/pre-push").chmod(0o755)
    settings = ForgeSettings(url="https://forge.localhost")
    site = await RemoteGit(job.line.context.environment).locate(job.top, "origin", "main", settings)
    with refused("rejected"):
        await Branches(job.line, site, settings).push(job.end, "stage")
    with refused("other_remote"):
        await Branches(job.line, replace(site, address="earlier"), settings).push(job.end, "new")
    assert (git(tmp_path / "ana/shop", "rev-parse", "stage"), (job.top / "ran").exists()) == (theirs, False)


async def test_neither_a_filtered_file_nor_a_signing_program_of_the_repository_is_used(job):
    branches = Branches(job.line, SITE, ForgeSettings())
    write(job.top, {".gitattributes": "secret filter=crypt\n"})
    with refused("filter"):
        await branches.check_storable(["a", "secret"])
    git(job.top, "config", "gpg.program", "false")
    with pytest.raises(Refused, match=r"sets gpg\.program"):
        await branches.signer.rewrite(job.end, [job.end], signs=True)


async def test_the_password_in_a_remotes_address_is_not_stored_with_the_job(job):
    git(job.top, "remote", "set-url", "origin", "https://ana:SECRET@forge.localhost/ana/shop")
    settings = ForgeSettings(url="https://forge.localhost")
    assert "SECRET" not in repr(
        await RemoteGit(job.line.context.environment).locate(job.top, "origin", "main", settings)
    )


async def test_a_server_that_repeats_the_token_does_not_get_it_into_a_reply(tmp_path, monkeypatch):
    write(tmp_path, {"token": "SECRET"})
    (tmp_path / "token").chmod(0o600)
    monkeypatch.setattr(transports, "open_response", lambda *_: nullcontext(SimpleNamespace(status=401)))
    monkeypatch.setattr(transports, "read_body", returning(b"SECRET is wrong"))
    assert await transports.Http("", str(tmp_path / "token")).request("GET", "", None) == (401, b"[token] is wrong")


@pytest.mark.parametrize(
    ("fields", "reason"),
    [({"full_name": "ben/shop"}, "moved"), ({"archived": True}, "no_push"), ({"permissions": {}}, "no_push")],
)
async def test_a_repository_that_has_moved_or_takes_no_push_is_refused(fields, reason):
    sound = {"full_name": "Ana/shop", "permissions": {"push": True}}
    assert await forge_with({"GET": sound}).check() == []
    with refused(reason):
        await forge_with({"GET": sound | fields}).check()


@pytest.mark.parametrize(("status", "error"), [(301, Denied), (403, Denied), (502, PeerFault)])
async def test_the_body_of_an_error_is_not_taken_for_a_reply(status, error):
    forge = Forge(SITE, SimpleNamespace(request=returning((status, b"[]"))))
    with pytest.raises(error, match=f"answered with status {status}"):
        await forge.find("stage")


def test_a_long_goal_is_not_cut_within_a_secret():
    plan = Plan((StepPlan("a", run="make"),), name=f"{'a' * 1_975} https://ana:{CANARY}@forge.localhost")
    job = engine.new_job(JOB, project="shop", text="tasks", base="base", now=1, plan=plan)
    body = texts.body_of(job, Layer("Title", ("a",), 0, "stage", "head", "base", "main"), None)
    assert (body.startswith("aaa"), CANARY[:8] in body) == (True, False)


async def test_a_key_in_the_remotes_refusal_of_a_push_is_not_repeated(job, monkeypatch):
    async def fail(*_):
        raise GitFailed(1, f"remote: found {KEY}\nfatal: refused")

    monkeypatch.setattr(Branches, "_run", fail)
    with pytest.raises(Refused, match="found") as caught:
        await Branches(job.line, SITE, ForgeSettings()).push(job.end, "stage")
    assert KEY not in caught.value.message


async def test_commits_do_not_pass_as_free_of_secrets_once_the_work_tree_is_gone(job):
    (elsewhere := job.top.with_name("empty")).mkdir()
    branch = JobBranch(job.line.context, JOB, replace(job.line.base, top=str(elsewhere)))
    with refused("no_repository"):
        await Branches(branch, SITE, ForgeSettings()).check_no_secrets(job.end, job.end)
