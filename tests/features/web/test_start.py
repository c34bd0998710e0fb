"""Who may start and continue sessions; a script that only waits stands for the agent."""

from __future__ import annotations

import json
import shutil
import sys
import uuid
from collections.abc import Iterator

import pytest

from node.web.actions import answer_refusal
from node.web.start_routes import sandboxed_answer
from node.web.tokens import ORDINARY_ONLY, Token
from tests.features.fleet import open_network
from tests.features.sessions.test_fleet import now_ms, write_session
from tests.features.web.test_phone import World, start_fleet
from tests.process.nodes import git, repository, until
from tests.process.prompts import name_answerers, verb
from tests.process.terminals import needs_tmux, picture, power_off, row_of, wait_for
from tests.support.fakes.checkouts import write
from tests.support.fakes.phones import Visitor
from tests.support.fakes.transcripts import Claude

pytestmark = needs_tmux


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    rights = Token.rights.fget
    with open_network(tmp_path_factory.mktemp("start")) as network, pytest.MonkeyPatch.context() as patch:
        # A phone of this name has the rights of one behind a relay.
        patch.setattr(
            Token, "rights", property(lambda one: rights(one) | ({ORDINARY_ONLY} if one.name == "far" else set()))
        )
        world = start_fleet(network)
        program = world.mini.user / "claude"
        program.write_text('#!/bin/sh\necho "in $(basename "$PWD") with" $(ls -A)\nexec sleep 600\n')
        program.chmod(0o755)
        write(world.mini.user, {".claude/settings.json": json.dumps({"env": {"ANTHROPIC_API_KEY": "of-mini"}})})
        verb(world.mini, "config.set", key="agents.claude", value=str(program))
        verb(world.mini, "config.set", key="agents.codex", value="/nonexistent/codex")
        yield world


@pytest.mark.parametrize("do", ["allow", "answer"])
def test_a_yes_that_starts_an_agent_needs_the_consent_and_through_a_relay_a_sandbox(do: str) -> None:
    def may(starts: str, *rights: str) -> bool:
        item = {"kind": "problem", "mode": "decision", "starts": starts}
        return answer_refusal({"answer", "say", "manage", *rights}, item, do, "wait") is None

    places = ("outside", "inside", "either")
    assert [may(place) for place in places] == [False] * 3
    assert [may(place, "start") for place in places] == [True] * 3
    assert [may(place, "start", ORDINARY_ONLY) for place in places] == [False, True, True]
    item = {"options": ["wait", "codex on mini", "dismiss"]}
    assert sandboxed_answer(item, "0", "Codex on mini: no sandbox")["answer"] == "codex on mini: sandbox"


def test_the_note_on_a_missing_quota_advises_only_a_status_line_that_is_not_set(world: World) -> None:
    def note() -> str:
        return next(note for note in verb(world.mini, "quota")["notes"] if note.startswith("Claude Code"))

    assert note().endswith("hivemesh init --status-line")
    world.mini.run("init", "--yes", "--agent", "claude", "--no-service", "--status-line")
    assert note().endswith("not those in a sandbox.")


needs_sandbox = pytest.mark.skipif(
    sys.platform != "linux" or shutil.which("bwrap") is None, reason="a terminal in a sandbox needs bubblewrap"
)


@pytest.fixture(scope="module")
def phones(world: World) -> tuple[Visitor, Visitor]:
    """A phone at home and one behind a relay; both may start agents."""
    return world.phone(name="near", start=True), world.phone(name="far", start=True)


@pytest.fixture(scope="module")
def wanted(world: World, phones: tuple[Visitor, Visitor]) -> Iterator[dict[str, str]]:
    """A request to start an agent in mini's ``ledger``, which has two secret files."""
    mini = world.mini
    shop = repository(mini, "ledger")
    write(shop, {".gitignore": ".env\n", ".env": "KEY=1", ".worktreeinclude": ".env"})
    write(mini.home, {"carry/ledger/.carried": "KEY=2"})
    git(mini, shop, "add", "-A")
    git(mini, shop, "commit", "-qm", "ignore")
    mini.run("config", "add", "tasks.carry", ".carried")
    for key, value in (("tasks.sandbox", "auto"), ("terminals.allow", "mine")):
        verb(mini, "config.set", key=key, value=value)
    write_session(mini, "in-ledger", shop, "the tax")
    [project] = until("it is offered", lambda: phones[0].ask("/api/start?node=mini")[1]["projects"])
    yield {"node": "mini", "project": project["key"], "agent": "claude", "prompt": "Work."}
    power_off(mini)


def test_a_phone_chooses_only_what_the_machine_offers(world: World, phones, wanted: dict[str, str]) -> None:
    near, far = phones
    for wrong in (
        {"agent": "shell"},
        {"agent": "codex"},
        {"project": str(world.mini.user / "ledger")},
        {"model": "unheard-of"},
        {"prompt": " "},
        {"sandbox": False},
        {"folder": "/"},
    ):
        assert near.ask("/api/start", wanted | wrong)[0] == 400, wrong
    assert far.ask("/api/start", wanted | {"worktree": "fix"})[0] == 400
    assert verb(world.mini, "tasks", terminals=True) == []


def test_a_machine_starts_the_program_of_its_own_setting(world: World, phones, wanted: dict[str, str]) -> None:
    verb(world.laptop, "config.set", key="agents.claude", value="/bin/false")
    terminal = phones[0].ask("/api/start", wanted)[1]["terminal"]
    wait_for(world.mini, terminal, "in ledger with .env .git")


@pytest.fixture(scope="module")
def copy(world: World, phones, wanted: dict[str, str]) -> str:
    terminal = phones[1].ask("/api/start", wanted)[1]["terminal"]
    wait_for(world.mini, terminal, " with ")
    until("the copy is listed", lambda: row_of(world.laptop, terminal))
    return terminal


@needs_sandbox
def test_through_a_relay_the_agent_gets_a_copy_without_secrets_that_goes_back_to_its_machine(world: World, copy: str):
    assert "with .git .gitignore .worktreeinclude a.txt" in picture(world.mini, copy)
    fault = world.laptop.fault("apply", copy[:12], code=2)
    assert fault["hint"] == f"type there: hivemesh apply {copy[:12]}"


@needs_sandbox
def test_a_phone_puts_the_work_of_a_copy_on_a_new_branch_and_runs_no_hook(world: World, phones, copy: str) -> None:
    mini, far, route = world.mini, phones[1], f"/api/terminals/{copy}/branch"
    shop, [tree] = mini.user / "ledger", mini.home.glob(f"tasks/{copy[:16]}-0/tree")
    write(tree, {"work.txt": "first"})
    for hook in (tree.parent / "repo/hooks/post-index-change", shop / ".git/hooks/reference-transaction"):
        write(hook.parent, {hook.name: f"#!/bin/sh\ntouch hooked {mini.user}/hooked\n"})
        hook.chmod(0o755)
    assert copy in [row["id"] for row in far.ask("/api/ready")[1]]
    assert far.ask(route, {"branch": "main"})[0] == 400
    branch = far.ask(route, {})[1]["branch"]
    assert (branch, git(mini, shop, "show", f"{branch}:work.txt")) == (f"hivemesh/{copy[:12]}", "first")
    assert [path for path in (tree / "hooked", mini.user / "hooked", shop / "work.txt") if path.exists()] == []
    assert copy not in [row["id"] for row in far.ask("/api/ready")[1]]


def test_a_phone_continues_an_ended_session_but_not_through_a_relay(world: World, phones, wanted: dict[str, str]):
    (near, far), mini = phones, world.mini
    name_answerers(mini, world.laptop)
    ended = Claude(str(uuid.uuid4()), str(mini.user / "ledger"), at_ms=now_ms() - 3_600_000)
    ended.prompt()
    ended.reply()
    ended.write(mini.user / ".claude")
    until("it is listed", lambda: ended.session in [row["session"] for row in verb(world.laptop, "fleet", all=True)])
    route, body = f"/api/sessions/{ended.session}/continue", {"prompt": "Go on."}
    assert far.ask(route, body)[1]["error"]["reason"] == "sandbox"
    terminal = near.ask(route, body)[1]["terminal"]
    wait_for(mini, terminal, "in ledger with")
    assert verb(mini, "task", task=terminal)["session"] == ended.session
