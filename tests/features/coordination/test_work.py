"""The tools and commands by which a session runs and submits work, applies results and reads reports."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.features.coordination.test_interrupts import ended, read_until
from tests.features.coordination.test_mail import restart
from tests.features.fleet import open_fleet
from tests.process.coordination import Fleet, operate
from tests.process.nodes import NEAR_S, repository, until


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("work"), 2) as opened:
        opened.nodes[1].run("config", "unset", "tasks.sandbox")
        yield opened


def test_the_agents_own_denials_hold_for_a_command_elsewhere(fleet: Fleet) -> None:
    session = fleet.session(laptop := fleet.nodes[0], repository(laptop, "denying"))
    denials = [
        "Read(./keys/**)",
        "Read(*.pe?)",
        "Bash(curl:*)",
        "Bash(make deploy *)",
        "Bash(odd 'quote)",
        "Edit(a.txt)",
    ]
    files = {
        ".claude/settings.json": json.dumps({"permissions": {"deny": denials}}),
        ".codex/rules/own.rules": 'prefix_rule(pattern=["git", ["push", "gc"]], decision="forbidden")',
        "keys/k.txt": "the key",
    }
    for name, content in files.items():
        (session.folder / name).parent.mkdir(parents=True)
        (session.folder / name).write_text(content)
    reading = "cat keys/k.txt", "cd keys && head k*", "cat a/b.pem"
    for command in (*reading, "true; curl x", "make deploy", "odd 'quote'", "echo x > a.txt"):
        assert "your own settings deny" in session.refused("work.run", command=command)["message"], command
    [codex] = fleet.codex(laptop, session.folder)
    assert "git gc" in codex.refused("work.run", command="git gc --prune")["message"]


def test_a_yes_starts_one_call_of_codex(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes
    if operate(mini, "status")["sandbox"] == "none":
        pytest.skip("without a sandbox the tasks of agents wait for a person")
    [codex] = fleet.codex(laptop, repository(laptop, "asking"))
    for word, key in (("allow", "result"), ("deny", "error")):
        waiting = codex.begin_call("work.run", command="true", on="mini")
        [item] = until("it asks", lambda: [item for item in operate(laptop, "inbox") if item["mode"] == "pass"])
        laptop.run(word, item["id"])
        assert key in waiting.result(NEAR_S)


def test_apply_by_tool_has_the_rules_and_claims_of_its_own_session_in_a_server(fleet: Fleet) -> None:
    shop = repository(laptop := fleet.nodes[0], "applying")
    task = laptop.ask("run", "mini", "--", "sh", "-c", "echo green > colour.txt", cwd=shop)["task"]
    writer, reviewer = fleet.codex(laptop, shop, shop)
    laptop.run("rule", "add", "deny tool=Edit role=reviewer")
    operate(laptop, "mail.role.bind", role="reviewer", session=reviewer.id)
    assert "+green" in reviewer.call("work.task", id=task, part="diff")["diff"]
    refused = reviewer.refused("work.task", id=task, part="apply")
    assert (refused["reason"], "your user can apply it" in refused["hint"]) == ("gate", True)
    reviewer.call("claim.take", paths=["colour.txt"], mode="exclusive")
    assert writer.refused("work.task", id=task, part="apply")["reason"] == "claimed"
    reviewer.call("claim.take", paths=["colour.txt"], free=True)
    assert writer.refused("work.task", id=task, part="apply", codex_sandbox="read-only")["reason"] == "read_only"
    assert not (shop / "colour.txt").exists()
    writer.call("claim.take", paths=["colour.txt"], mode="exclusive")
    assert writer.call("work.task", id=task, part="apply")["files"] == [{"path": "colour.txt", "change": "A"}]
    assert (shop / "colour.txt").read_text() == "green\n"


def test_apply_by_tool_writes_no_file_that_runs_later(fleet: Fleet) -> None:
    session = fleet.session(laptop := fleet.nodes[0], repository(laptop, "later"))
    task = laptop.ask("run", "mini", "--", "sh", "-c", "echo x > .envrc", cwd=session.folder)["task"]
    assert session.refused("work.task", id=task, part="apply")["reason"] == "runs_later"
    assert not (session.folder / ".envrc").exists()


def test_work_for_a_role_goes_to_its_session_outlives_the_node_and_is_applied(fleet: Fleet) -> None:
    shop = repository(laptop := fleet.nodes[0], "painted")
    session, holder = fleet.session(laptop, shop), fleet.session(laptop, shop, role="painter")
    id_ = session.call("work.submit", prompt="Paint it.", role="painter")["id"]
    offer = read_until(holder, "task")
    holder.call("mail.take", message=offer["message"])
    laptop.end()
    restart(laptop, fleet.nodes[1])
    for one in (session, holder):
        fleet.wait_known(one)
    (shop / "colour.txt").write_text("green\n")
    holder.call("mail.ack", message=offer["message"], result="painted")
    assert id_ in read_until(session, "result")["text"]
    assert session.call("work.task", id=id_, part="message")["message"] == "painted"
    assert "+green" in session.call("work.task", id=id_, part="diff")["diff"]
    (shop / "colour.txt").unlink()
    session.call("work.task", id=id_, part="apply")
    assert (shop / "colour.txt").read_text() == "green\n"


def test_mail_tool_and_command_make_a_job_and_those_of_a_session_stay_within_its_limit(tmp_path: Path) -> None:
    """The steps are offered to a role, so that no agent starts."""
    with open_fleet(tmp_path, 1, settings='rules = ["limit usd=0.02 per=session then=stop"]\n') as alone:
        session = alone.session(laptop := alone.nodes[0], repository(laptop), role="backend")

        def budget_of_cancelled(job: str) -> float:
            laptop.run("job", "cancel", job)
            until("it has ended", lambda: operate(laptop, "job.show", job=job)["state"] == "cancelled")
            return float(operate(laptop, "job.show", job=job)["budget_usd"])

        step = {"prompt": "Write it.", "role": "backend", "budget_usd": 2}
        assert session.refused("work.submit", prompt="x", role="backend", agent="codex")["reason"] == "agent_limit"
        sent = session.call("mail.send", to="supervisor", kind="task.created", text=json.dumps(step))
        by_mail = ended(laptop, sent)["result"].removeprefix("job ")
        assert "no money left" in session.refused("work.submit", **step)["message"]
        assert budget_of_cancelled(by_mail) == 0.01
        assert budget_of_cancelled(session.call("work.submit", **step)["id"]) == 0.01
        words = ("claudectl", "supervisor", "submit", "--prompt", "Write it.", "--role", "backend", "--budget-usd", "2")
        assert budget_of_cancelled(laptop.ask(*words, cwd=session.folder)["job"]) == 2


def test_the_slash_commands_for_reports_print_them(fleet: Fleet) -> None:
    session = fleet.session(laptop := fleet.nodes[0], repository(laptop, "slash"))
    for name, arguments, said in (
        ("spend", "--since 1h --by model", "no agent has used anything since"),
        ("stats", "", "IMPACT"),
        ("insights", "", "No insights for this project"),
    ):
        ran = session.run("slash", name, stdin=arguments)
        assert said in ran.out + ran.err, ran
