"""The quota brake and the limits of delegated tasks; a script stands in for Claude Code and states the quota."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from mesh.base.clock import parse_rfc3339_ms, rfc3339
from tests.features.fleet import open_network
from tests.features.limits.test_hold import linked, reaches, up
from tests.process.budgets import items, rules
from tests.process.nodes import Node, repository, until
from tests.process.prompts import answer
from tests.process.terminals import ask

AGENT = """#!/bin/sh
[ "$1" = -p ] || exit 0
prompt=$(cat)
cat {folder}/output
case $prompt in *please-wait*) while [ -e {folder}/wait ]; do sleep 0.05; done;; esac
case $prompt in *please-fail*)
    echo '{{"type":"result","subtype":"success","is_error":true,"result":"No."}}'; exit 1;;
esac
echo '{{"type":"result","subtype":"success","result":"done"}}'
"""
HOUR_S = 3_600


class Site(NamedTuple):
    """A laptop, and two machines that have the agent."""

    laptop: Node
    mini: Node
    tower: Node
    folder: Path

    def prints(self, record: dict[str, Any]) -> None:
        (self.folder / "output").write_text(json.dumps(record) + "\n")

    def states(self, window: str, used_pct: int, reset_s: int) -> None:
        windows = {window: {"utilization": used_pct / 100, "resetsAt": reset_s}}
        self.prints({"type": "rate_limit_event", "rate_limit_info": {"status": "allowed", "unifiedWindows": windows}})

    def delegate(self, machine: str, prompt: str = "work") -> str:
        return str(self.laptop.ask("delegate", machine, "--agent", "claude", "--no-tree", "--detach", prompt)["task"])

    def measure(self, window: str, used_pct: int, reset_s: int) -> None:
        """Let one task on mini state a quota; later ones state none."""
        self.states(window, used_pct, reset_s)
        reaches(self.laptop, self.delegate("mini"), "done")
        self.prints({})


def log_in(node: Node, token: str) -> None:
    settings = {"env": {"CLAUDE_CODE_OAUTH_TOKEN": f"sk-ant-oat01-{token}"}}
    (node.user / ".claude/settings.json").write_text(json.dumps(settings))


def later_s(seconds: int) -> int:
    return int(time.time()) + seconds


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    folder = tmp_path_factory.mktemp("agent")
    (folder / "claude").write_text(AGENT.format(folder=folder))
    (folder / "claude").chmod(0o755)
    with open_network(tmp_path_factory.mktemp("quota")) as network:
        laptop, *workers = nodes = [network.node(name) for name in ("laptop", "mini", "tower")]
        for node in workers:
            (node.user / ".claude").mkdir()
            node.environ["PATH"] = f"{folder}:{node.environ['PATH']}"
        up(*nodes)
        for node in workers:
            network.pair(laptop, node)
        linked(*nodes)
        yield Site(*nodes, folder)


@pytest.fixture(autouse=True)
def new_login(site: Site, request: pytest.FixtureRequest) -> None:
    """Each test has a login of its own, which both machines share."""
    site.prints({})
    for node in (site.mini, site.tower):
        log_in(node, request.node.name)


def test_a_login_at_91_percent_waits_on_all_its_machines(site: Site, request: pytest.FixtureRequest):
    laptop, mini, tower, _ = site
    reset_s = later_s(HOUR_S)
    site.measure("five_hour", 91, reset_s)
    [row] = until(
        "tower knows it", lambda: [row for row in ask(tower, "fleet.holds")["quota"] if row["used_pct"] == 91]
    )
    assert row["braked_until"] == rfc3339(reset_s * 1000)
    here, there = site.delegate("mini"), site.delegate("tower")
    for task in (here, there):
        assert "91% of its 5-hour quota, until " in reaches(laptop, task, "accepted", "quota")["detail"]
    assert f"sk-ant-oat01-{request.node.name}".encode() not in mini.bytes_at_rest()
    log_in(tower, "another")
    reaches(laptop, there, "done")
    reaches(laptop, here, "accepted", "quota")
    ask(laptop, "cancel", task=here)


@pytest.mark.parametrize(
    ("key", "value", "usual"), [("quota_brake", "false", "true"), ("quota_pause_7d_percent", "98", "95")]
)
def test_the_settings_of_the_brake_apply_at_once(site: Site, key: str, value: str, usual: str):
    site.measure("seven_day", 97, later_s(24 * HOUR_S))
    waiting = site.delegate("mini")
    reaches(site.laptop, waiting, "accepted", "quota")
    site.mini.run("config", "set", f"limits.{key}", value)
    reaches(site.laptop, waiting, "done")
    site.mini.run("config", "set", f"limits.{key}", usual)


def test_a_running_task_ends_commands_pass_and_any_skips_the_braked_machine(site: Site):
    laptop = site.laptop
    log_in(site.tower, "unused")
    (site.folder / "wait").touch()
    running = site.delegate("mini", "please-wait")
    reaches(laptop, running, "running")
    site.measure("seven_day", 96, later_s(24 * HOUR_S))
    (site.folder / "wait").unlink()
    reaches(laptop, running, "done")
    said = laptop.run("delegate", "any", "--agent", "claude", "--no-tree", "work").err
    assert "chose tower" in said
    assert "not mini (the task would wait: Claude Code has used 96% of its 7-day quota, until " in said
    assert laptop.run("run", "mini", "--no-tree", "--", "echo", "passes").out == "passes\n"


def test_a_refused_task_names_the_quota_and_the_next_starts_at_the_reset(site: Site):
    reset_s = later_s(4)
    site.states("five_hour", 100, reset_s)
    reaches(site.laptop, site.delegate("mini", "please-fail"), "failed", "quota")
    site.prints({})
    done = reaches(site.laptop, site.delegate("mini"), "done")
    assert (parse_rfc3339_ms(done["started_at"]) or 0) >= reset_s * 1000


def test_a_task_is_ended_at_its_limit_and_the_next_waits_until_a_yes(site: Site):
    laptop, mini = site.laptop, site.mini
    top = repository(laptop, "capped")

    def delegate(prompt: str) -> str:
        return str(laptop.ask("delegate", "mini", "--agent", "claude", "--detach", prompt, cwd=top)["task"])

    message = {"id": "a", "model": "claude-sonnet-4-5", "content": [], "usage": {"input_tokens": 4_000}}
    site.prints({"type": "assistant", "message": message})
    (site.folder / "wait").touch()
    with rules(mini, "limit tokens=3k per=project project=capped then=stop"):
        first = delegate("please-wait")
        until("it has ended", lambda: ask(laptop, "task", task=first)["ended_at"])
        assert ask(laptop, "task", task=first)["reason"] == "budget"
        site.prints({})
        second = delegate("work")
        reaches(laptop, second, "accepted", "limit")
        answer(mini, until("the inbox has it", lambda: items(mini, "project capped"))[0], "allow")
        reaches(laptop, second, "done")
    (site.folder / "wait").unlink()


def test_the_brake_outlives_a_restart_with_a_damaged_file(site: Site):
    laptop, mini = site.laptop, site.mini
    site.measure("five_hour", 92, later_s(HOUR_S))
    until("it is published", lambda: 92 in [row["used_pct"] for row in ask(laptop, "fleet.holds")["quota"]])
    waiting = site.delegate("mini")
    reaches(laptop, waiting, "accepted", "quota")
    mini.end()
    (mini.home / "quota.json").write_text("damaged")
    up(mini)
    reaches(mini, waiting, "accepted", "quota")
    ask(mini, "cancel", task=waiting)
