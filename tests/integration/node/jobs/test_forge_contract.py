"""The contract of a forge, on a real Gitea and on the stand-in for GitHub, by a fake ``gh`` and by the real one."""

import os

import pytest

from mesh.base.errors import Refused
from node.jobs.delivery.find_forge import ForgeSettings
from node.jobs.delivery.forge import open_forge, verdict_of
from node.jobs.state.stack import Site
from tests.effort import soak_only
from tests.support.fakes.forges import NEEDS_GH, NEEDS_GITEA, open_gitea, open_github, publish, run_git


@pytest.fixture(
    scope="module",
    params=["fake gh", pytest.param("real gh", marks=NEEDS_GH), *soak_only(pytest.param("gitea", marks=NEEDS_GITEA))],
)
def served(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("forge") / "server"
    with (open_gitea if request.param == "gitea" else open_github)(folder) as server:
        yield server, server.real_gh() if request.param == "real gh" else {"PATH": str(folder / "bin")}


def forge_of(served, name):
    server, environment = served
    return open_forge(
        Site(server.kind, server.url, f"owner/{name}", "origin", "main"),
        ForgeSettings(server.kind, server.url, str(server.folder / "token")),
        environment,
    )


@pytest.fixture
def place(served, tmp_path):
    """A repository with the branches ``main``, ``up/one`` and ``up/two``: its server, its name, its forge, and the
    commit of ``up/one``.
    """
    server, name = served[0], os.urandom(4).hex()
    run_git(tmp_path, "init", "-q")
    for file in ("a.txt", "one.txt", "two.txt"):
        (tmp_path / file).write_text("hello\n")
        run_git(tmp_path, "add", file)
        run_git(tmp_path, "commit", "-q", "-m", file)
        if file == "a.txt":
            options = publish(server, tmp_path, name)
    run_git(tmp_path, *options, "push", "-q", "origin", "HEAD~:refs/heads/up/one", "HEAD:refs/heads/up/two")
    return server, name, forge_of(served, name), run_git(tmp_path, "rev-parse", "HEAD~")


async def test_a_branch_gets_one_pull_request_whose_base_and_end_are_told(place):
    server, name, forge, commit = place
    await forge.check()
    assert await forge.find("up/one") is None
    one, two = await forge.open("up/one", "main", "One", "ä"), await forge.open("up/two", "up/one", "Two", "")
    assert (await forge.open("up/one", "main", "One", "")).number == one.number
    assert (one.state, one.head.sha, two.base.ref, len(server.pulls(name))) == ("open", commit, "up/one", 2)
    server.squash(name, one.number)
    await forge.retarget(two.number, "main")
    server.set_state(name, two.number, "closed")
    one, two = await forge.pull(one.number), await forge.pull(two.number)
    assert (bool(one.merged_at), two.merged_at, two.state, two.base.ref) == (True, None, "closed", "main")


async def test_checks_are_red_once_all_have_ended(place):
    server, name, forge, commit = place
    await forge.set_status(commit, "failure", "the node's own")
    assert server.statuses(name, commit) == {"hivemesh/verifier": ("failure", "the node's own")}
    verdicts = [verdict_of(await forge.checks(commit))]
    for context, state in (("lint", "pending"), ("unit", "failure"), ("lint", "success")):
        server.set_check(name, commit, context, state, f"words of {context}")
        verdicts.append(verdict_of(checks := await forge.checks(commit)))
    assert [(one.name, one.words[-13:]) for one in await forge.failures(commit, checks)] == [("unit", "words of unit")]
    server.set_check(name, commit, "unit", "success")
    assert [*verdicts, verdict_of(await forge.checks(commit))] == ["none", "pending", "pending", "red", "green"]


async def test_comments_name_only_people_and_the_forge_tells_who_may_write(place):
    server, name, forge, _ = place
    number = (await forge.open("up/one", "main", "One", "")).number
    server.say(name, number, "reader", "plain")
    server.say(name, number, "review-bot", "of a bot")
    server.say(name, number, "writer", "fine", review="approve")
    server.say(name, number, "writer", "not so", review="changes")
    server.say(name, number, "writer", "this line", path="one.txt")
    await forge.post(number, "own")
    found = await forge.comments(number)
    assert {one.text: (one.author, one.path, one.line) for one in found} == {
        "plain": ("reader", "", None),
        "of a bot": ("", "", None),
        "own": ("owner", "", None),
        "not so": ("writer", "", None),
        "this line": ("writer", "one.txt", 1),
    }
    assert len({one.mark for one in found}) == len(found)
    assert [await forge.may_write(login) for login in ("owner", "writer", "reader", "nobody")] == [
        True,
        True,
        False,
        False,
    ]


async def test_a_repository_that_is_not_there_is_refused_with_what_to_do(served):
    with pytest.raises(Refused, match="status 404 for owner/missing") as refusal:
        await forge_of(served, "missing").check()
    assert refusal.value.hint
