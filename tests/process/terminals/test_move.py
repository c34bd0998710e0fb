"""Moves between real nodes: rights, trees, and a kill in every state of a move. The agent is a script, its
transcripts are written.

These are the tests of ``node.terminals.move.service``, ``node.terminals.move.source``, ``node.terminals.move.target``,
``node.terminals.move.context``, ``node.terminals.move.remote`` and
``node.terminals.move.snapshots``, and of ``node.tasks.apply.change`` and ``node.tasks.requester.received_objects``
without a task.
"""

from __future__ import annotations

import json
import time
import uuid
from collections.abc import Iterator
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

import pytest

from mesh.base.errors import MeshError
from tests.process.moves import Machine, files_of, linked, open_machines
from tests.process.nodes import git, repository, until
from tests.process.terminals import ask, needs_tmux, tmux
from tests.support.fakes.transcripts import Claude

pytestmark = needs_tmux


def open_scripted_machines(folder: Path, *names: str) -> AbstractContextManager[list[Machine]]:
    """Start machines on which ``claude`` is a script that waits for a line."""
    (program := folder / "bin/claude").parent.mkdir()
    program.write_text('#!/bin/sh\necho "${CLAUDE_CONFIG_DIR:-default}" >"$HOME/started-as"\nread line\n')
    program.chmod(0o755)
    return open_machines(folder, *names, path=str(program.parent))


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Machine]]:
    with open_scripted_machines(tmp_path_factory.mktemp("move"), "laptop", "mini", "box") as machines:
        yield machines


def ended_session(machine: Machine, folder: Path, session: str = "") -> str:
    """Write the transcript of a session that has worked in a folder."""
    written = Claude(session or str(uuid.uuid4()), str(folder), at_ms=int(time.time() * 1000) - 60_000)
    written.prompt("the first words")
    written.reply()
    path = machine.node.user / f".claude/projects/of-{folder.parent.name}/{written.session}.jsonl"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("\n".join(written.lines) + "\n")
    until("the session is listed", lambda: machine.row(written.session))
    return written.session


def say(machine: Machine, session: str, text: str) -> None:
    path = machine.transcript(session)
    first, *_, last = map(json.loads, path.read_text().splitlines())
    row = first | {
        "uuid": str(uuid.uuid4()),
        "parentUuid": last["uuid"],
        "timestamp": last["timestamp"],
        "message": {"role": "user", "content": text},
    }
    reply = last | {"uuid": str(uuid.uuid4()), "parentUuid": row["uuid"]}
    path.write_text(f"{path.read_text()}{json.dumps(row)}\n{json.dumps(reply)}\n")


def words_of(machine: Machine, session: str) -> list[str]:
    return [
        row["message"]["content"]
        for row in map(json.loads, machine.transcript(session).read_text().splitlines())
        if row["type"] == "user"
    ]


def move(machine: Machine, session: str, **args: object) -> Any:
    return ask(machine.node, "session.move", session=session, **args)


def refusal(machine: Machine, session: str, **args: object) -> Any:
    with pytest.raises(MeshError) as caught:
        move(machine, session, **args)
    return caught.value


def test_terminals_move_through_three_machines_and_home_by_a_merge(fleet: list[Machine]):
    laptop, mini, box = fleet
    top = laptop.shop()
    session = ended_session(laptop, top / "src")
    first = move(laptop, session[:8], node="mini")
    there = Path(first["folder"]).parent
    assert (first["from"], first["name"], first["session"], Path(first["folder"]).name) == (
        "laptop",
        "mini",
        session,
        "src",
    )
    assert "--permission-mode default" in until("it is resumed", lambda: mini.running(session))[0]
    say(mini, session, "on mini")
    (there / "src/cart.py").write_text("a = 2\n\n\n\nb = 1\n")
    git(mini.node, there, "commit", "-qam", "by the agent")

    far = Path(move(laptop, session, node="box")["folder"]).parent
    assert git(box.node, far, "log", "-1", "--format=%s") == "by the agent\n"
    say(box, session, "on box")
    (far / "Makefile").write_text("all:\n")
    (far / ".gitignore").write_text("*.log\nnew.sh\n")  # The file no longer travels, and must stay wherever it is.
    (top / "src/cart.py").write_text("a = 1\n\n\n\nb = 2\n")
    before, head = files_of(top), git(laptop.node, top, "rev-parse", "HEAD")
    assert refusal(laptop, session, back=True).reason == "runs_later"
    merge = refusal(laptop, session, back=True, yes_executes=True)
    assert (merge.reason, merge.question["text"][-11:]) == ("needs_yes", "Merge them?")
    agreed = {merge.question["digest"]: {"choice": "yes"}}
    assert refusal(laptop, session, back=True, answers=agreed).reason == "runs_later"
    (top / "src/cart.py").write_text("a = 1\n\n\n\nb = 3\n")
    assert refusal(laptop, session, back=True, yes_executes=True, answers=agreed).reason == "needs_yes"
    (top / "src/cart.py").write_text("a = 1\n\n\n\nb = 2\n")
    assert (files_of(top), words_of(laptop, session), box.state("claude", session)) == (
        before,
        ["the first words"],
        "here",
    )

    said = laptop.node.run("session", "move", session, "--back", "--yes", "--yes-executes")
    assert "moved from box to laptop" in said.out
    assert "git now ignores them: new.sh" in " ".join(said.err.split())
    assert f"git reset hivemesh/{session[:8]}" in " ".join(said.err.split())
    assert git(laptop.node, top, "log", "--format=%s", "--name-only", f"..hivemesh/{session[:8]}").split("\n") == [
        "by the agent",
        "",
        "src/cart.py",
        "",
    ]
    assert files_of(top) == files_of(far) | {"src/cart.py": (False, b"a = 2\n\n\n\nb = 2\n")}
    assert (git(laptop.node, top, "rev-parse", "HEAD"), (top / "build.log").exists()) == (head, True)
    assert words_of(laptop, session) == ["the first words", "on mini", "on box"]
    assert [one.state("claude", session) for one in fleet] == ["here", "away", "away"]
    assert "already at home" in refusal(laptop, session, back=True).message

    git(laptop.node, top, "commit", "-qam", "at home")
    assert move(laptop, session, node="mini")["folder"] == first["folder"]
    assert (files_of(there), words_of(mini, session)) == (files_of(top), words_of(laptop, session))
    assert git(mini.node, there, "status", "--porcelain", "-b") == git(laptop.node, top, "status", "--porcelain", "-b")
    assert {"session.moved", "session.arrived"} <= {event["event"] for event in laptop.node.lines("self", "events")}


def test_a_fork_starts_on_the_named_machine_with_its_name_and_the_conversation(fleet: list[Machine]):
    laptop, mini, _ = fleet
    (plain := laptop.node.user / "notes/forked").mkdir(parents=True)
    session = ended_session(laptop, plain)
    far = laptop.node.ask("terminal", "new", "--fork", session, "mini", "--name", "far")
    assert (far["name"], far["title"], far["session"] != session) == ("mini", "far", True)
    assert (words_of(mini, far["session"]), laptop.state("claude", session)) == (["the first words"], "")
    ask(mini.node, "terminal.remove", terminal=far["terminal"])


def test_move_needs_the_right_on_both_machines(fleet: list[Machine]):
    laptop, mini, box = fleet
    session = ended_session(mini, mini.shop())
    until(
        "box lists it",
        lambda: any(row["session"] == session for row in ask(box.node, "fleet", all=True, without_git=True)),
    )
    for typed_on, target, named in ((mini, "laptop", "mini"), (box, "box", "box")):
        refused = refusal(typed_on, session, node=target)
        assert refused.reason == "not_named"
        assert f"type there: hivemesh machine trust {named}~" in refused.message
    assert [one.state("claude", session) for one in fleet] == ["", "", ""]
    assert laptop.node.fault("session", "move", session, "box", code=5, CLAUDECODE="1")["reason"] == "agent_caller"


def test_an_id_in_use_and_names_with_dots_are_refused(fleet: list[Machine]):
    laptop, mini, box = fleet
    session = ended_session(laptop, laptop.shop())
    ended_session(mini, mini.shop(), session)
    own = mini.transcript(session).read_bytes()
    assert refusal(laptop, f"laptop:{session}", node="mini").reason == "in_use"
    assert mini.transcript(session).read_bytes() == own
    for forged, words in (
        ("Expect session ../../settings", "not the id of a session"),
        ("Part name subagents/../../agent-x.jsonl", "not a file of a conversation"),
    ):
        laptop.fault.write_text(f"forge {forged}")
        assert words in refusal(laptop, f"laptop:{session}", node="box").message
    assert not list(box.node.user.rglob("agent-x*"))
    assert (laptop.state("claude", session), box.state("claude", session)) == ("here", "")


def test_terminals_move_checks_untracked_files_before_it_ends_the_agent(fleet: list[Machine]):
    laptop, *_ = fleet
    top = laptop.shop()
    (top / ".env").write_text("KEY=1\n")
    session = ended_session(laptop, top)
    ask(laptop.node, "terminal.new", agent="claude", resume=session, cwd=str(top), name="careful")
    error = laptop.node.fault("session", "move", "careful", "mini", code=5)
    assert (error["reason"], "--no-tree" in error["hint"]) == ("untracked", False)
    assert laptop.running(session)
    moved = laptop.node.ask("session", "move", "careful", "mini", "--yes")
    assert (moved["title"], (Path(moved["folder"]) / ".env").exists(), laptop.running(session)) == ("careful", True, [])
    assert [
        row["moved_to"]
        for row in ask(laptop.node, "fleet", all=True, without_git=True)
        if (row["terminal_name"], row["name"]) == ("careful", "laptop")
    ] == ["mini"]
    assert (
        laptop.node.fault("terminal", "new", "laptop", "--resume", session, "--agent", "claude", code=5)["reason"]
        == "moved"
    )


def test_terminals_move_back_with_a_conflict_changes_nothing_and_its_hint_works(fleet: list[Machine]):
    laptop, *_ = fleet
    top = laptop.shop()
    session = ended_session(laptop, top)
    there = Path(move(laptop, session, node="mini")["folder"])
    (there / "a.txt").write_text("theirs\n")
    (top / "a.txt").write_text("ours\n")
    refused = refusal(laptop, session, back=True, yes=True)
    assert (refused.reason, (top / "a.txt").read_text()) == ("conflict", "ours\n")
    git(laptop.node, top, *refused.hint.partition("run: git ")[2].replace("FILE", "a.txt").split())
    move(laptop, session, back=True)
    assert files_of(top) == files_of(there)


def test_terminals_move_is_taken_back_if_the_source_was_written_meanwhile(fleet: list[Machine]):
    laptop, mini, _ = fleet
    session = ended_session(laptop, laptop.shop())
    laptop.fault.write_text(f"touch before mark {laptop.transcript(session)}")
    assert refusal(laptop, session, node="mini").reason == "resumed"
    assert (laptop.state("claude", session), mini.state("claude", session), mini.running(session)) == (
        "here",
        "stored",
        [],
    )
    assert not list(laptop.node.home.glob("moves/*"))


def with_submodule(laptop: Machine, top: Path) -> Path:
    inner = repository(laptop.node, f"{top.parent.name}/library")
    git(laptop.node, top, "-c", "protocol.file.allow=always", "submodule", "add", "-q", str(inner), "lib")
    git(laptop.node, top, "commit", "-qm", "library")
    (top / "lib/a.txt").write_text("changed inside\n")
    (top / "forced.log.txt").write_text("ignored, but added\n")
    (top / ".gitignore").write_text("*.log\nforced*\n")
    git(laptop.node, top, "add", "-f", "forced.log.txt")
    return top


def test_terminals_move_and_back_loses_no_file_of_a_checkout_with_a_submodule(fleet: list[Machine]):
    laptop, *_ = fleet
    top = with_submodule(laptop, laptop.shop())
    session, before = ended_session(laptop, top), files_of(top)
    there = Path(move(laptop, session, node="mini")["folder"])
    assert files_of(there) == before
    (there / "made.txt").write_text("there\n")
    move(laptop, session, back=True)
    assert files_of(top) == before | {"made.txt": (False, b"there\n")}
    move(laptop, session, node="mini")
    assert files_of(there) == files_of(top)


FAULTS = [
    # There: before the mark, after it. Back: before the mark, after it.
    ("source kill before Done", "source kill after mark", "target kill before store", "target kill before opened"),
    ("target kill before store", "target kill after hear", "target kill after store", "source kill before acknowledge"),
    ("target kill after receive", "target kill before hear", "source cut before Done", "target cut before Arrived"),
]
"""A kill in every state that a move leaves on a disk, and a cut on each side of the mark. A first arrival makes a
checkout and a return merges into one, so the target is killed on both ways while it writes.
"""


def move_through_faults(
    fleet: list[Machine], source: Machine, target: Machine, session: str, early: str, late: str
) -> Path:
    """Let a move fail before its mark, and its repetition after it; returns the session's new folder."""
    laptop = fleet[0]

    def states() -> tuple[str, str]:
        # The target first: it becomes a writer only after the source has ceased to be one.
        second, first = target.state("claude", session), source.state("claude", session)
        assert not (first in ("", "here") and second in ("here", "due"))
        return first, second

    def fail(fault: str) -> None:
        side, order = fault.split(" ", 1)
        failing = source if side == "source" else target
        failing.fault.write_text(order)

        def has_failed() -> bool:
            if failing.fault.exists() and source.state("claude", session) in ("", "here"):
                laptop.node.run("session", "move", session, target.node.name, code=None)
            return not failing.fault.exists()

        until(f"the move has met its fault: {fault}", has_failed)
        states()
        if order.startswith("kill"):
            failing.node.end(None)
            failing.up()
        linked(*fleet)

    def holders() -> list[str]:
        return [
            row["name"] for row in ask(laptop.node, "fleet", all=True, without_git=True) if row["session"] == session
        ]

    fail(early)
    assert (states()[0], target.running(session)) == ("here", [])
    fail(late)
    until("the machines agree", lambda: states() == ("away", "here"))
    until("it is resumed", lambda: target.running(session))
    assert (source.running(session), len(target.running(session))) == ([], 1)
    until("it is listed on its new machine", lambda: target.node.name in holders())
    return Path(json.loads(target.transcript(session).read_text().splitlines()[-1])["cwd"])


@pytest.mark.parametrize("faults", FAULTS, ids=", ".join)
def test_a_fault_at_any_step_leaves_one_writer(fleet: list[Machine], faults: tuple[str, ...]):
    laptop, mini, _ = fleet
    top = laptop.shop()
    session = ended_session(laptop, top)
    there = move_through_faults(fleet, laptop, mini, session, *faults[:2])
    assert (files_of(there), words_of(mini, session)) == (files_of(top), ["the first words"])

    (there / "made.txt").write_text("there\n")
    say(mini, session, "on mini")
    home = move_through_faults(fleet, mini, laptop, session, *faults[2:])
    assert (files_of(home), words_of(laptop, session)) == (files_of(there), ["the first words", "on mini"])
    clear(fleet)


def clear(fleet: list[Machine]) -> None:
    for one in fleet:
        for row in ask(one.node, "fleet", all=True, without_git=True):
            if row["terminal"] and row["name"] == one.node.name:
                ask(one.node, "terminal.remove", terminal=row["terminal"])


@pytest.mark.parametrize("keeper", ["source", "target"])
def test_terminals_move_after_the_mark_a_person_says_which(fleet: list[Machine], keeper: str):
    laptop, mini, _ = fleet
    session = ended_session(laptop, laptop.shop())
    keeps, dead = (laptop, mini) if keeper == "source" else (mini, laptop)
    dead.fault.write_text("kill before hear" if keeper == "source" else "kill after mark")
    said = laptop.node.run("session", "move", session, "mini", code=None)
    dead.node.end(None)
    assert keeper == "target" or (said.code, "--here" in said.err) == (4, True)
    resume = ("terminal", "new", keeps.node.name, "--agent", "claude", "--resume", session)
    assert keeps.node.fault(*resume, code=5)["reason"] == "moved"
    assert keeps.node.fault("session", "move", session, "--here", code=5)["reason"] == "needs_yes"
    keeps.node.run("session", "move", session, "--here", "--yes")
    keeps.node.run(*resume)
    if keeps is laptop:  # Only it may move sessions to the third machine.
        onward = laptop.node.fault("session", "move", session, "box", code=5)
        assert (onward["reason"], "mini" in onward["message"], len(laptop.running(session))) == ("claimed", True, 1)
    dead.up()
    linked(*fleet)
    until("the other has heard", lambda: dead.state("claude", session) == "away")
    assert (keeps.state("claude", session), dead.running(session), len(keeps.running(session))) == ("here", [], 1)


def test_taking_a_session_back_ends_a_move_that_still_runs(fleet: list[Machine], tmp_path: Path):
    laptop, mini, _ = fleet
    session = ended_session(laptop, laptop.shop())
    (hold := tmp_path / "hold").touch()
    laptop.fault.write_text(f"hold before announce {hold}")
    moving = laptop.node.begin("session", "move", session, "mini")
    until("the move waits", lambda: not laptop.fault.exists())
    laptop.node.run("session", "move", session, "--here", "--yes")
    hold.unlink()
    assert "taken back" in laptop.node.finish(moving, code=5).err
    until("the target has heard", lambda: mini.state("claude", session) == "away")
    assert (laptop.state("claude", session), mini.running(session)) == ("here", [])


@pytest.mark.parametrize("end", ["terminal.remove", "exit"])
def test_a_session_ends_with_a_terminal_whose_agent_never_got_past_its_first_dialog(fleet: list[Machine], end: str):
    laptop, mini, _ = fleet
    session = ended_session(laptop, laptop.shop())
    terminal = move(laptop, session, node="mini")["terminal"]
    until("it has arrived", lambda: mini.row(session).get("status") == "your_turn")
    if end == "exit":
        tmux(mini.node, "send-keys", "-t", f"={terminal}:", "Enter")
    else:
        ask(mini.node, end, terminal=terminal)
    until("it has ended", lambda: mini.row(session)["status"] == "ended")
    assert not mini.row(session)["health"]
