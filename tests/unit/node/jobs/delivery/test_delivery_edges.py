"""Pull requests at their edges: the token, a missing ``gh``, an answer that cannot be stored, and the comments of one
look.
"""

import os
from types import SimpleNamespace

import pytest

from mesh.base.errors import OurFault, PeerFault, Refused, Unreachable, Usage
from node.jobs.delivery import fixes, stacks
from node.jobs.delivery.find_forge import ForgeSettings
from node.jobs.delivery.forge import Comment, open_forge
from node.jobs.delivery.questions import Question, Questions
from node.jobs.delivery.remote import RemoteGit
from node.jobs.delivery.transports import Gh, read_token
from node.jobs.state.stack import Layer, Site, Stack


@pytest.fixture
def layer():
    return Layer("Title", ("a",), 1, "branch", "head", "base", "main")


async def test_a_token_that_others_can_read_is_refused_without_being_repeated(tmp_path):
    (path := tmp_path / "token").write_text("SECRET\n")
    path.chmod(0o644)
    with pytest.raises(Refused, match=r"^other users can access the file in forge\.token_file$"):
        await read_token(str(path))
    path.chmod(0o600)
    assert await read_token(str(path)) == "SECRET"


@pytest.mark.parametrize(
    ("script", "error", "words"),
    [
        (None, Refused, "need gh"),
        ("exit 4", Refused, "not logged in"),
        ("echo SECRET >&2; exit 1", Unreachable, "no answer"),
    ],
)
async def test_a_gh_that_gives_no_reply_is_explained(tmp_path, script, error, words):
    if script:
        (tmp_path / "gh").write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / "gh").chmod(0o755)
    with pytest.raises(error, match=words) as raised:
        await Gh("https://github.localhost", {"PATH": str(tmp_path)}).request("POST", "repos/a/b", b"{}")
    assert "SECRET" not in raised.value.message


def test_git_keeps_the_users_login_and_neither_traces_nor_asks():
    own = {"SSH_AUTH_SOCK": "agent", "GIT_SSH_COMMAND": "ssh -i key", "GIT_TRACE_CURL": "1", "GIT_DIR": "elsewhere"}
    found = RemoteGit(own).environment()
    assert ([name for name in own if name in found], found["GIT_TERMINAL_PROMPT"]) == (
        ["SSH_AUTH_SOCK", "GIT_SSH_COMMAND"],
        "0",
    )


@pytest.mark.parametrize(
    ("lines", "reason"),
    [
        ("[http]\npostBuffer = 9999999", ""),
        ("[core]\nsshCommand = touch ran", "git_config"),
        ('[credential "https://me:SECRET@git.example"]\nhelper = !touch ran', "git_config"),
        ('[http "https://git.example/me"]\nproxy = http://127.0.0.1:9', "git_config"),
        ("receivepack = touch ran", "git_config"),
        ("pushurl = https://github.com/me/shop", "fork"),
        ("url = ssh://other.example/me/shop", "fork"),
        ('[url "https://git.example/stranger/"]\npushInsteadOf = https://me:SECRET@git.example/me/', "fork"),
        ('[url "https://other.example/"]\ninsteadOf = https://me:SECRET@git.example/', "other_forge"),
    ],
)
async def test_a_repositorys_configuration_neither_runs_a_program_nor_turns_a_push_aside(tmp_path, lines, reason):
    for folder in ("objects", "refs"):
        (tmp_path / ".git" / folder).mkdir(parents=True)
    (tmp_path / ".git/HEAD").write_text("ref: refs/heads/main\n")
    (tmp_path / ".git/config").write_text("[include]\npath = ../tracked\n")
    (tmp_path / "tracked").write_text(f'[remote "origin"]\nurl = https://me:SECRET@git.example/me/shop\n{lines}\n')
    git, settings = RemoteGit({"PATH": os.environ["PATH"]}), ForgeSettings("gitea", "https://git.example")
    if not reason:
        assert (await git.locate(tmp_path, "origin", "main", settings)).address == "https://git.example/me/shop"
        return
    with pytest.raises(Refused) as refusal:
        await git.locate(tmp_path, "origin", "main", settings)
    assert (refusal.value.reason, "SECRET" in refusal.value.message) == (reason, False)


@pytest.mark.parametrize(
    "settings",
    [
        ForgeSettings("gitea", "https://new.example"),
        ForgeSettings("gitea"),
        ForgeSettings("github", "https://old.example"),
    ],
)
def test_the_token_of_another_forge_does_not_go_to_that_of_an_older_job(settings):
    with pytest.raises(Refused, match="no longer name"):
        open_forge(Site("gitea", "https://old.example", "a/b", "origin", "main"), settings, {})


async def test_comments_too_large_to_read_do_not_end_the_look(layer):
    async def comments(_):
        raise PeerFault("the forge's reply is too large")

    assert (
        await fixes._new_comments(SimpleNamespace(forge=SimpleNamespace(comments=comments)), layer),
        "too large" in layer.note,
    ) == ([], True)


async def test_an_answer_counts_only_if_it_is_an_option_and_was_stored(layer):
    opened, faults = [], [OurFault("the disk is full")]

    async def open_(decision):
        opened.append(decision)
        return "item"

    async def commit():
        if faults:
            raise faults.pop()

    questions = Questions(
        SimpleNamespace(id="j", items={}, job=SimpleNamespace(project="")), SimpleNamespace(ask_person=open_), commit
    )
    await questions.ask(layer, Question("push head", "gate", "what", "text", ("push", "skip")))
    for option, error in (("", Usage), ("push", OurFault)):
        with pytest.raises(error):
            await opened[0].settle(option, "")
        assert (layer.answers, questions.item_of(layer)) == ({}, "item")
    await opened[0].settle("skip", "")
    assert (
        stacks._layer_json(Stack(Site("gitea", "url", "a/b", "origin", "main")), 1, layer, questions.item_of(layer))[
            "state"
        ]
        == "skipped"
    )


async def test_a_comment_is_judged_by_the_rights_at_its_first_look_and_a_fix_gets_a_bounded_part(layer):
    rights = {"reader": False, "unknown": None, "writer": True}

    async def comments(_):
        return [
            Comment(f"c{at}", author, "ä" * 5_000) for at, author in enumerate(["reader", "unknown", *["writer"] * 5])
        ]

    async def may_write(author):
        return rights[author]

    look = SimpleNamespace(forge=SimpleNamespace(comments=comments, may_write=may_write))
    for _ in range(2):
        assert [one.mark for one in await fixes._new_comments(look, layer)] == ["c2", "c3"]
        rights["reader"] = rights["unknown"] = True
    assert layer.note.startswith("comments of unknown are left out")


async def test_without_a_token_file_the_setting_is_named():
    with pytest.raises(Refused, match="Gitea needs a token"):
        await read_token("")
