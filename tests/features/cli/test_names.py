"""Every verb takes the name of a session, a task and a job. Terminals and agents: tests/process/cli/test_names.py."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from node.cli.client import NodeError
from tests.features.fleet import open_fleet
from tests.features.jobs.test_job_service import item_of, start, step
from tests.process.coordination import Fleet, Session, operate
from tests.process.nodes import NEAR_S, Node, repository, until
from tests.support.fakes.windows import open_window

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


def test_a_session_is_told_and_waited_for_by_the_name_of_its_machine(fleet: Fleet, session: Session) -> None:
    laptop, mini = fleet.nodes
    assert laptop.fault("wait", "mini", "--timeout", "1s", code=124)["kind"] == "timeout"
    session.stop()
    assert laptop.ask("wait", "mini")["status"] == "your_turn"
    assert laptop.ask("session", "context", "mini")["session"] == session.id
    assert "runs no agent" in mini.fault("say", "laptop", "hello", code=2)["message"]
    assert laptop.ask("say", "mini", "hello")["session"] == session.id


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
    assert not operate(laptop, "fleet.holds", brief=True)["holds"]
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


def test_the_one_item_of_a_job_is_answered_by_the_name_of_the_job(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes
    job = start(laptop, repository(laptop, "failing"), step("one", "false", max_retries=0))
    item = item_of(mini, job)
    assert item["id"][:12] in mini.fault("allow", job[:12], code=5)["hint"]
    assert "id of its item" in mini.fault("deny", f"{job[:12]}/one", code=2)["message"]
    assert mini.run("deny", job[:12]).out == f"answered {item['id']}\n"
    until("the job has the answer", lambda: item["id"] not in operate(laptop, "job.show", job=job)["inbox"])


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


def test_a_session_is_shown_and_read_by_any_of_its_names(fleet: Fleet, session: Session) -> None:
    laptop, _ = fleet.nodes
    for name in (session.id[:4], f"mini:{session.id[:8]}"):
        assert laptop.ask("show", name)["session"] == session.id
    assert [row["session"] for row in laptop.ask("show", "mini")] == [session.id]
    assert laptop.fault("show", "mnii", code=2)["hint"] == "did you mean mini?"
    until("its prompt is read", lambda: "go on" in laptop.run("logs", "mini").out)
    assert "open" in laptop.fault("logs", "-f", "mini", code=125)["hint"]


def test_the_changes_of_a_session_are_shown_and_not_applied(fleet: Fleet, session: Session) -> None:
    laptop, _ = fleet.nodes
    (session.folder / "a.txt").write_text("changed by the agent\n")
    assert "+changed by the agent" in laptop.run("diff", session.id[:8]).out
    refusal = laptop.fault("apply", session.id[:8], code=2)
    assert ("changes its work tree on mini" in refusal["message"], "move" in refusal["hint"]) == (True, True)


def test_a_stopped_session_goes_on_by_the_command_that_stop_printed(fleet: Fleet, session: Session) -> None:
    laptop, _ = fleet.nodes
    assert laptop.fault("stop", "mini", code=5, **AGENT)["reason"] == "agent_caller"
    said = laptop.run("stop", "mini", "--reason", "the schema changes")
    until("it is paused", lambda: is_paused(session))
    until("show says why", lambda: "by laptop: the schema changes" in laptop.run("show", session.id).out)
    follow_advice(laptop, said.err)
    until("it goes on", lambda: not is_paused(session))


@pytest.fixture(scope="module")
def job(fleet: Fleet) -> tuple[str, Path]:
    """A job that is ready, with its repository."""
    laptop, _ = fleet.nodes
    shop = repository(laptop, "jobs")
    id_ = start(laptop, shop, step("one", "echo 1 > one.txt"))
    laptop.run("wait", id_)
    return id_, shop


@pytest.mark.parametrize(
    "line",
    [
        "session show @",
        "session move @ laptop",
        "terminal new --fork @",
        "terminal type @ x",
        "terminal remove @",
        "task cancel @",
    ],
)
def test_a_command_of_another_kind_says_that_a_name_is_a_jobs(fleet: Fleet, job: tuple[str, Path], line: str) -> None:
    error = fleet.nodes[0].fault(*line.replace("@", f"laptop:{job[0][:12]}").split(), code=2, cwd=job[1])
    assert error["message"].startswith("job ")


def test_a_job_and_its_step_are_shown_and_read_by_their_names(fleet: Fleet, job: tuple[str, Path]) -> None:
    (laptop, mini), (id_, shop) = fleet.nodes, job
    assert [node.ask("show", name)["job"] for node, name in ((mini, id_[:4]), (laptop, f"{id_}/one"))] == [id_, id_]
    assert "no step 'three'" in mini.fault("show", f"{id_[:12]}/three", code=2)["message"]
    assert mini.run("logs", id_[:12]).out == mini.run("job", "show", id_, "--log").out
    assert "+1" in laptop.run("diff", f"{id_[:12]}/one", cwd=shop).out


def test_a_job_is_applied_by_its_name_but_not_by_an_agent(fleet: Fleet, job: tuple[str, Path]) -> None:
    laptop, (id_, shop) = fleet.nodes[0], job
    assert "job accept" in laptop.fault("apply", id_[:12], "--branch", "b", code=2, cwd=shop)["hint"]
    assert laptop.fault("apply", id_[:12], code=5, cwd=shop, **AGENT)["reason"] == "agent_caller"
    assert not (shop / "one.txt").exists()
    laptop.run("apply", id_[:12], cwd=shop)
    assert (shop / "one.txt").read_text() == "1\n"


def test_a_job_starts_from_a_plan_by_the_words_of_anthrex(fleet: Fleet, tmp_path: Path) -> None:
    laptop, plan = fleet.nodes[0], tmp_path / "plan.toml"
    shop = repository(laptop, "from-plan")
    plan.write_text('[[task]]\nname = "one"\nrun = "echo 1 > one.txt"\n')
    words = ("anthrex", "run", "start", "--plan", str(plan), "--yes")
    id_ = laptop.run(*words, cwd=shop).out.strip()
    assert laptop.ask("wait", id_)["state"] == "ready"
