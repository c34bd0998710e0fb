"""``report`` over two machines."""

from __future__ import annotations

import time
from types import SimpleNamespace

import pytest

from mesh.base.codec import encode
from node.base.messages.report import Attendance, Span
from node.base.storage.checksummed import write_object
from node.cli.commands.fleet.report import report_lines, show_on_return
from tests.features.fleet import open_network
from tests.features.sessions.test_fleet import TOKEN, Agent
from tests.process.nodes import repository, until
from tests.process.settle import settle
from tests.process.terminals import ask

HOUR_MS = 3_600_000


def leave(node, hours):
    """Give a new machine the memory of a user who left some hours ago."""
    left_ms = int(1000 * time.time()) - hours * HOUR_MS
    node.home.mkdir(0o700)
    (node.home / "config.toml").write_text(f'name = "{node.name}"\n{node.settings}')
    write_object(
        str(node.home / "attendance.json"),
        {"attendance": encode(Attendance((Span(left_ms - HOUR_MS, left_ms),))).hex()},
    )


@pytest.fixture(scope="module")
def night(tmp_path_factory):
    """Two machines after a night with a task that changed a file, and one that failed."""
    with open_network(tmp_path_factory.mktemp("night")) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        for node, hours in ((laptop, 8), (mini, 30)):
            leave(node, hours)
            node.up("--runs", "mine", wait=False)
        for node in (laptop, mini):
            node.facts = node.first_line()
        network.pair(laptop, mini)
        shop = repository(laptop)
        laptop.run("run", "mini", "--", "sh", "-c", "echo new > made.txt", cwd=shop)
        laptop.run("run", "mini", "--", "sh", "-c", "exit 3", cwd=shop, code=3)
        yield laptop, mini, shop


def heard(node, **args):
    return until("all machines answer", lambda: not (report := ask(node, "fleet.report", **args))["unheard"] and report)


def test_a_last_question_waits_and_only_a_trusted_machine_gets_its_words(tmp_path):
    with open_network(tmp_path) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        agent = Agent(mini, "asker", repository(mini), "the tax")
        network.pair(laptop.up(), mini.up())
        agent.hook("UserPromptSubmit", prompt="mend the log")
        agent.hook("Stop", last_assistant_message=f"{'I read it. ' * 60}With {TOKEN}, should I drop the broken lines?")
        [question] = until("it waits", lambda: heard(laptop, since_ms=0)["questions"])
        assert question["said"].endswith(", should I drop the broken lines?")
        assert TOKEN[-8:] not in question["said"]
        assert heard(laptop, since_ms=0)["done"] == []
        assert len(heard(laptop, since_ms=int(1000 * time.time()) + HOUR_MS)["questions"]) == 1
        printed = laptop.run("fleet", "report", "--since", "1h").out
        assert printed.index("Waits for you (1)") < printed.index("broken")
        until("the inbox counts it", lambda: "1 session asked you a question" in laptop.run("inbox").out)
        assert laptop.ask("inbox") == []
        assert "broken" not in agent.run("fleet report")[1]

        mini.run("machine", "trust", "laptop", "--must-ask", "yes")
        assert [row["said"] for row in heard(laptop, since_ms=0)["questions"]] == [None]
        assert "broken" not in str(laptop.ask("fleet"))
        agent.hook("UserPromptSubmit", prompt="no")
        until("it waits no more", lambda: not heard(mini, since_ms=0)["questions"])


def test_a_question_has_only_a_command_that_works(tmp_path):
    def answer(node):
        return [row["answer"] for row in heard(node, since_ms=0)["questions"]]

    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        agent = Agent(mini, "11111111-2222-4333-8444-555555555555", repository(mini), "the tax")
        agent.hook("UserPromptSubmit", prompt="mend the log")
        agent.hook("Stop", last_assistant_message=f"{'I read it. ' * 60}Should I drop the broken lines?")
        until("it waits", lambda: answer(mini) == ['hivemesh say 11111111 "TEXT"'])
        until("laptop lists it", lambda: laptop.ask("fleet"))
        assert answer(laptop) == [None]
        assert laptop.fault("say", "11111111", "yes", code=5)["reason"] == "not_named"
        mini.run("config", "add", "sessions.answer_from", "laptop")
        until("laptop may answer", lambda: answer(laptop) == answer(mini))

        agent.hook("SessionEnd", reason="other")
        agent.process.kill()
        until("it has ended", lambda: answer(laptop) == ["hivemesh open 11111111"])
        printed = laptop.run("fleet", "report", "--since", "1h").out
        assert [line.split()[-2] for line in printed.splitlines() if line.endswith(" 11111111")] == ["show", "open"]
        laptop.run("show", "11111111")
        assert "--resume" in laptop.run("open", "11111111").out
        assert laptop.fault("say", "11111111", "yes", code=5)["hint"].endswith(" open 11111111")


def test_the_report_is_shown_once_after_an_absence(night, monkeypatch):
    monkeypatch.setattr("node.limits.report.handlers.ON_RETURN_S", 25)  # A busy machine answers late.
    laptop, mini, _ = night
    lines = []
    console = SimpleNamespace(
        on_terminal=True,
        quiet=False,
        call=lambda verb, args: ask(laptop, verb, **args),
        text=lines.append,
        line=lines.append,
        advice=str,
    )
    assert show_on_return(console)
    assert {"Done (1)", "    1 file changed", "Stopped (1)", "Spent: $0.00"} <= set(lines)
    assert not show_on_return(console)
    settle([laptop, mini])
    assert ask(mini, "fleet.report", on_return=True) is None
    assert heard(mini)["from"] == heard(laptop)["from"]


def test_a_start_that_is_no_past_time_is_refused(night):
    laptop = night[0]
    assert "away" in laptop.fault("fleet", "report", "--since", "soon", code=2)["hint"]
    assert "future" in laptop.fault("fleet", "report", "--since", "2999-01-01", code=2)["message"]


def test_the_report_tells_of_all_machines_and_names_the_unheard(night):
    laptop, mini, shop = night
    report = heard(mini, since_ms=0)
    assert report.keys() >= {"from", "to", "waits", "done", "stopped", "spent_usd", "checked"}
    assert report["checked"] == ["mini", "laptop"]
    [done], [stopped] = report["done"], report["stopped"]
    assert (done["name"], done["what"], done["files_changed"]) == ("laptop", "sh -c 'echo new > made.txt'", 1)
    assert done["ran_on"] == stopped["ran_on"] == "mini"
    assert f"  mini  {done['project']}  {done['task'][:8]}" in laptop.run("fleet", "report", "--since", "1h").out
    assert "3" in stopped["why"]
    cut = report | {"done": [done | {"said": "…the tests pass."}], "stopped": []}
    assert [line.strip() for line in report_lines(cut, None)][5:9] == [
        'the end of its message: "…the tests pass."',
        *(f"on laptop, type there: hivemesh {verb} {done['task'][:12]}" for verb in ("show", "diff", "apply")),
    ]
    waits = [{"name": "mini", "task": None, "session": "s", "command": "make deploy", "what": "a command"}]
    lines = list(report_lines(report | {"waits": waits}, None))
    assert lines[2:5] == ["Waits for you (1)", "  mini  s  make deploy", "    hivemesh inbox"]
    laptop.run(*done["apply"].split()[1:], cwd=shop)
    assert (shop / "made.txt").exists()
    assert [row["apply"] for row in heard(mini, since_ms=0)["done"]] == [None]
    assert heard(laptop, since_ms=int(1000 * time.time()) + HOUR_MS)["done"] == []
    laptop.end()
    report = ask(mini, "fleet.report", since_ms=0)
    assert (report["checked"], report["unheard"]) == (["mini"], ["laptop"])
    assert [(row["name"], row["task"], row["apply"]) for row in report["done"]] == [("mini", done["task"], None)]
