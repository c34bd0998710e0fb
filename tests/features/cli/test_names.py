"""Every verb takes the name of a session, a task and a job. Terminals and agents: tests/process/cli/test_names.py."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from node.cli.client import NodeError
from tests.fakes.windows import open_window
from tests.features.fleet import open_fleet
from tests.features.jobs.test_job_service import item_of, start, starts, step, waits_for
from tests.process.coordination import Fleet, Session, operate
from tests.process.nodes import NEAR_S, Node, repository, until

AGENT = {"CLAUDECODE": "1"}


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("names")) as found:
        found.nodes[1].run("config", "add", "sessions.answer_from", "laptop")
        yield found


@pytest.fixture
def session(fleet: Fleet, request: pytest.FixtureRequest) -> Iterator[Session]:
    """The only running agent of mini."""
    laptop, mini = fleet.nodes
    found = fleet.session(mini, repository(mini, request.node.name[-20:].strip("_")))
    yield found
    end(laptop, found)


def end(seen_at: Node, session: Session) -> None:
    session.hook("SessionEnd", reason="other")
    session.kill()
    until("it has ended", lambda: row_of(seen_at, session)["status"] == "ended")


def row_of(node: Node, session: Session) -> dict[str, Any]:
    return dict(next(row for row in operate(node, "fleet", all=True) if row["session"] == session.id))


def is_paused(session: Session) -> bool:
    return "deny" in json.dumps(session.hook("PreToolUse", tool_name="Bash", tool_input={"command": "ls"}))


def follow_advice(node: Node, said: str) -> None:
    """Run the command that follows ``to go on:``."""
    node.run(*said.partition("to continue: ")[2].splitlines()[0].split()[3:])


def test_a_session_is_shown_read_and_compared_by_any_of_its_names(fleet: Fleet, session: Session) -> None:
    laptop, _ = fleet.nodes
    for name in (session.id, session.id[:4], f"mini:{session.id[:8]}"):
        assert laptop.ask("show", name)["session"] == session.id
    assert [row["session"] for row in laptop.ask("show", "mini")] == [session.id]
    assert "no session, terminal, task or job" in laptop.fault("show", f"laptop:{session.id[:8]}", code=2)["message"]

    assert laptop.fault("show", "mnii", code=2)["hint"] == "did you mean mini?"

    session.prompt("find the slow test")
    until("the prompt is read", lambda: "find the slow test" in laptop.run("logs", "mini").out)
    assert "open" in laptop.fault("logs", "-f", "mini", code=125)["hint"]

    assert "no uncommitted changes" in laptop.run("diff", "mini").err
    (session.folder / "a.txt").write_text("changed by the agent\n")
    assert "+changed by the agent" in laptop.run("diff", session.id[:8]).out
    refusal = laptop.fault("apply", session.id[:8], code=2)
    assert ("changes its work tree on mini" in refusal["message"], "move" in refusal["hint"]) == (True, True)
    assert laptop.fault("open", "mini", code=2)["hint"].endswith("terminal new mini")


def test_a_session_is_told_and_waited_for_by_the_name_of_its_machine(fleet: Fleet, session: Session) -> None:
    laptop, mini = fleet.nodes
    assert laptop.fault("wait", "mini", "--timeout", "1s", code=124)["kind"] == "timeout"
    session.stop()
    assert laptop.ask("wait", "mini")["status"] == "your_turn"
    assert laptop.ask("session", "context", "mini")["session"] == session.id
    assert "runs no agent" in mini.fault("say", "laptop", "hello", code=2)["message"]
    assert laptop.ask("say", "mini", "hello")["session"] == session.id


def test_a_stopped_session_goes_on_by_the_command_that_stop_printed(fleet: Fleet, session: Session) -> None:
    laptop, _ = fleet.nodes
    assert laptop.fault("stop", "mini", code=5, **AGENT)["reason"] == "agent_caller"
    assert "nothing" in laptop.fault("stop", "mini", "nothing", code=2)["message"]
    assert not is_paused(session)
    said = laptop.run("stop", "mini", "--reason", "the schema changes")
    assert f"session {session.id[:13]} on mini is paused" in said.out
    until("it is paused", lambda: is_paused(session))
    until("it is listed so", lambda: laptop.ask("fleet", "--state", "paused"))
    assert "by laptop: the schema changes" in laptop.run("show", session.id).out
    follow_advice(laptop, said.err)
    until("it goes on", lambda: not is_paused(session))

    assert laptop.ask("mail", "send", "mini", "--kind", "pause", "--wait", "1m")["to"] == session.id
    assert is_paused(session)
    until("show names the sender", lambda: "--kind resume" in laptop.run("show", session.id).out)
    laptop.run("mail", "send", "mini", "--kind", "resume", "--wait", "1m")


def test_several_matches_are_listed_to_a_script_and_offered_to_a_person(fleet: Fleet, session: Session) -> None:
    laptop, mini = fleet.nodes
    second = fleet.session(mini, session.folder)
    refusal = laptop.fault("logs", "mini", code=2)
    assert "matches several sessions" in refusal["message"]
    assert [one.id[:13] in refusal["hint"] for one in (session, second)] == [True, True]
    assert refusal["reason"] == "ambiguous"
    with open_window(laptop.words("stop", "mini"), laptop.environ) as window:
        window.wait("Which one? [1-2]")
        line = next(line for line in window.shown.decode().splitlines() if second.id[:13] in line)
        window.press(f"{line.split()[0]}\n")
        assert window.end() == 0
    until("the chosen one is paused", lambda: is_paused(second))
    assert not is_paused(session)
    laptop.run("session", "resume", second.id)
    end(laptop, second)


def test_a_yes_by_name_is_given_only_to_an_item_that_a_person_has_seen(fleet: Fleet, session: Session) -> None:
    laptop, _ = fleet.nodes
    assert "asks for nothing" in laptop.fault("allow", session.id[:8], code=2)["message"]

    def prompt(command: str) -> tuple[Any, str]:
        hook = session.begin_hook("PermissionRequest", tool_name="Bash", tool_input={"command": command})
        [item] = until(
            "it asks", lambda: [one for one in operate(laptop, "inbox") if one["command"][:10] == command[:10]]
        )
        return hook, item["id"]

    hook, item = prompt("make deploy")
    assert [one["id"] for one in laptop.ask("show", item[:12])] == [item]
    for options in ((), ("--yes",)):
        assert item[:12] in laptop.fault("allow", session.id[:8], *options, code=5)["hint"]
    for keys, code in (("\n", 5), ("y\n", 0)):
        assert not hook.done()
        with open_window(laptop.words("allow", "mini"), laptop.environ) as window:
            window.wait("Allow it?")
            assert b"$ make deploy" in window.shown
            window.press(keys)
            assert window.end() == code
    assert '"allow"' in hook.result(NEAR_S)[1]

    until("the item is gone", lambda: item not in [one["id"] for one in operate(laptop, "inbox")])
    hook, item = prompt("make clean " + "x" * 10_000)
    laptop.run("allow", session.id[:8], code=5)
    assert "in full" in str(laptop.fault("allow", item, code=5))
    laptop.run("deny", session.id[:8])
    assert '"deny"' in hook.result(NEAR_S)[1]


def test_stop_all_pauses_every_session_and_one_command_lets_all_go_on(fleet: Fleet, session: Session) -> None:
    laptop, _ = fleet.nodes
    sessions = [session, fleet.session(laptop, laptop.user)]
    assert "hivemesh --home" in laptop.fault("stop", code=2)["hint"]
    assert laptop.fault("stop", "--all", code=5, **AGENT)["reason"] == "agent_caller"
    assert not operate(laptop, "hold.status", brief=True)["holds"]
    said = laptop.run("stop", "--all")
    assert "2 sessions paused" in said.out
    until("all are paused", lambda: all(map(is_paused, sessions)))
    assert [one["state"] for one in laptop.ask("fleet", "holds")["machines"]] == ["held", "held"]
    follow_advice(laptop, said.err)
    until("all go on", lambda: not any(map(is_paused, sessions)))
    assert not laptop.ask("fleet", "holds")["holds"]
    end(laptop, sessions[1])


def test_a_stopped_task_keeps_its_work_and_undo_takes_the_applied_one(fleet: Fleet) -> None:
    laptop, _ = fleet.nodes
    shop = repository(laptop, "tasks")
    script = "echo kept > made.txt; echo begun; exec sleep 600"
    task = laptop.ask("run", "mini", "--detach", "--", "sh", "-c", script, cwd=shop)["task"]
    until("it has begun", lambda: "begun" in laptop.run("logs", f"mini:{task[:4]}").out)
    until("its state has come too", lambda: laptop.ask("show", task[:4])["state"] == "running")
    assert "asks for nothing" in laptop.fault("allow", task[:12], code=2)["message"]
    [stopped] = laptop.ask("stop", task[:12])
    assert (stopped["kind"], stopped["id"], stopped["back"]) == ("task", task, f"hivemesh task retry {task[:12]}")
    assert laptop.ask("wait", task, code=None)["state"] == "cancelled"
    assert laptop.ask("stop", task)[0]["did"] == "none"
    assert "+kept" in laptop.run("diff", f"mini:{task[:4]}", cwd=shop).out
    laptop.run("apply", f"mini:{task[:4]}", cwd=shop)
    assert (shop / "made.txt").read_text() == "kept\n"

    newer = laptop.ask("run", "mini", "--detach", "--", "sh", "-c", "echo newer; exit 3", cwd=shop)["task"]
    assert laptop.run("open", newer[:12], code=3).out == "newer\n"
    with open_window(laptop.words("apply", "--undo"), laptop.environ, shop) as window:
        assert window.end() == 0, window.shown
    assert not (shop / "made.txt").exists()


def test_a_job_and_its_step_are_shown_paused_read_and_applied(fleet: Fleet, tmp_path: Path) -> None:
    laptop, mini = fleet.nodes
    shop, gate = repository(laptop, "jobs"), tmp_path / "gate"
    job = start(laptop, shop, step("one", waits_for(gate)), step("two", "echo 2 > two.txt", needs=["one"]))
    until("the first step runs", lambda: starts(gate))
    assert [node.ask("show", name)["job"] for node, name in ((mini, job[:4]), (laptop, f"{job}/one"))] == [job, job]
    assert "no step 'three'" in mini.fault("show", f"{job[:12]}/three", code=2)["message"]
    said = mini.run("stop", job[:12])
    assert laptop.ask("show", job)["paused"]
    assert [one["job"] for one in laptop.ask("job", "list", "--state", "paused", "--machine", "laptop")] == [job]
    assert f"{job[:12]}  paused" in laptop.run("job", "list").out
    of_step = laptop.run("show", f"{job}/two").out
    assert ("echo 2 > two.txt" in of_step, "\ntwo " in of_step, "\none " in of_step) == (True, True, False)
    gate.touch()
    follow_advice(mini, said.err)
    mini.run("logs", "-f", job[:12])
    assert mini.run("logs", job[:12]).out == mini.run("job", "show", job, "--log").out
    assert mini.ask("open", job[:12])["state"] == mini.ask("wait", job[:12])["state"] == "ready"
    assert "+2" in laptop.run("diff", f"{job[:12]}/two", cwd=shop).out
    assert "job accept" in laptop.fault("apply", job[:12], "--branch", "b", code=2, cwd=shop)["hint"]
    assert laptop.fault("apply", job[:12], code=5, cwd=shop, **AGENT)["reason"] == "agent_caller"
    laptop.run("apply", job[:12], cwd=shop)
    assert (shop / "two.txt").read_text() == "2\n"


def test_the_one_item_of_a_job_is_answered_by_the_name_of_the_job(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes
    job = start(laptop, repository(laptop, "failing"), step("one", "false", max_retries=0))
    item = item_of(mini, job)
    assert item["id"][:12] in mini.fault("allow", job[:12], code=5)["hint"]
    assert "id of its item" in mini.fault("deny", f"{job[:12]}/one", code=2)["message"]
    assert mini.run("deny", job[:12]).out == f"answered {item['id']}\n"
    until("the job has the answer", lambda: item["id"] not in operate(laptop, "job.show", job=job)["inbox"])


def test_the_commands_of_one_kind_take_what_fits_and_say_what_anything_else_is(fleet: Fleet, session: Session) -> None:
    laptop, _ = fleet.nodes
    shop = repository(laptop, "kinds")
    task = laptop.ask("run", "mini", "--detach", "--", "false", cwd=shop)["task"]
    job = start(laptop, shop, step("one", "true"))
    laptop.run("wait", job)
    laptop.run("wait", task, code=1)
    names = {"session": "mini", "task": f"mini:{task[:8]}", "job": f"laptop:{job[:12]}"}
    of_sessions = ("show @", "context @", "export @", "record @ x.cast")
    misfits = {
        **{f"session {words}": "task job" for words in (*of_sessions, "move @ laptop")},
        **{f"terminal {words}": "task job" for words in ("new --fork @", "new --resume @", "type @ x", "screen @")},
        **{f"terminal {words}": "session task job" for words in ("rename @ x", "restart @", "remove @")},
        **dict.fromkeys(("task show @", "task cancel @", "task retry @", "terminal kill @"), "session job"),
        **dict.fromkeys(("terminal attach @", "terminal put @ a.txt"), "task"),
    }
    for line, kinds in misfits.items():
        for kind in kinds.split():
            error = laptop.fault(*line.replace("@", names[kind]).split(), code=2, cwd=shop)
            assert error["message"].startswith(f"{kind} "), (line, error)
    assert laptop.fault("task", "cancel", job, code=2)["hint"].endswith(f"job cancel {job[:12]}")
    assert laptop.fault("terminal", "kill", "nothing", code=2)["kind"] == "unknown_terminal"

    until("its prompt is read", lambda: "go on" in laptop.run("logs", "mini").out)
    for words in of_sessions:
        assert laptop.ask("session", *words.replace("@", "mini").split())["session"] == session.id
    for word in ("show", "retry", "cancel"):
        assert laptop.ask("task", word, names["task"])["task"] == task
    laptop.run("wait", task, code=None)


@pytest.mark.parametrize(
    ("operation", "args", "reason"),
    [
        ("task", {"task": "zzzz"}, "not_found"),
        ("job.show", {"job": "zzzz"}, "not_found"),
        ("session.show", {"session": "zzzz"}, "not_found"),
        ("terminal.new", {"resume": "z"}, "bad_name"),
    ],
)
def test_the_node_gives_the_reason_for_an_unknown_name(fleet: Fleet, operation, args, reason) -> None:
    with pytest.raises(NodeError) as failed:
        operate(fleet.nodes[0], operation, **args)
    assert (failed.value.kind, failed.value.reason) == ("usage", reason)
