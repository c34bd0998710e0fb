"""The limits on a task's time: none for a person's own run, unless they have set one."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.features.fleet import open_network
from tests.process.nodes import until

CPU = ("--", "sh", "-c", "ulimit -St")


def test_only_a_limit_that_was_set_applies_and_a_longer_timeout_starts_nothing(tmp_path: Path):
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")

        def limits(*options: str) -> tuple[str, int | None]:
            cpu = laptop.run("run", "mini", *options, *CPU).out.strip()
            return cpu, laptop.ask("task", "list")[0]["limit_s"]

        assert limits() == ("unlimited", None)
        assert limits("--timeout", "30d") == ("unlimited", 30 * 86_400)
        mini.ask("config", "set", "tasks.timeout_s", "4h")
        mini.ask("config", "set", "tasks.cpu_s", "86400")
        assert limits() == ("86400", 4 * 3_600)
        for words in (["mini"], ["mini", "--detach"], ["any"]):
            ran = laptop.run("run", *words, "--timeout", "12h", "--", "echo", "started", code=125)
            print(ran.err)
            assert (ran.out, "ends tasks after 4h; use --timeout 4h" in " ".join(ran.err.split())) == ("", True)
        assert sum(bool(task["started_at"]) for task in mini.ask("task", "list")) == 3

        mini.ask("config", "set", "tasks.timeout_s", "1")
        assert "tasks.timeout_s there sets it to 1s" in laptop.run("run", "mini", "--", "sleep", "60", code=124).err


def test_the_inbox_names_a_long_run_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("node.tasks.requester.given_up.LONG_MS", 0)
    with open_network(tmp_path) as network:
        laptop, _ = network.mesh("laptop", "mini")

        def start(*options: str) -> str:
            task = laptop.ask("run", "mini", "--detach", *options, "--", "sleep", "600")["task"]
            until("it runs", lambda: laptop.ask("task", "show", task)["state"] == "running")
            return task[:12]

        limited, first = start("--timeout", "12h"), start()
        [item] = until("the inbox names it", lambda: laptop.ask("inbox"))
        shown = laptop.run("inbox", "show", item["id"]).out
        assert (f"hivemesh task cancel {first}" in shown, limited in shown) == (True, False)
        laptop.run("deny", item["id"])
        laptop.run("task", "cancel", limited)
        laptop.end()
        laptop.up()
        second = start()
        [item] = until("the inbox names the next", lambda: laptop.ask("inbox"))
        assert (second in str(item), first in str(item)) == (True, False)
        laptop.run("task", "cancel", second)
        until("its end closes the item", lambda: not laptop.ask("inbox"))
        assert laptop.ask("task", "show", first)["state"] == "running"
        laptop.run("task", "cancel", first)
