"""Limits and pauses with a real node and the real hook."""

from __future__ import annotations

import json
import signal
from pathlib import Path

from node.base.storage.checksummed import read_object, write_object
from tests.features.limits.test_budgets import item_of, session, started, verdict
from tests.process.budgets import items
from tests.process.nodes import open_network, until


def test_reached_limits_and_pauses_hold_with_the_node_stopped_down_and_restarted(tmp_path: Path):
    with open_network(tmp_path) as network:
        node = started(network, "laptop")
        node.run("rule", "add", "limit usd=3 per=session then=stop", "when cost_usd=1 project=blog then=pause")
        over, under, paused = (
            session(node, "shop").spend(1_000_000),
            session(node, "shop").spend(1),
            session(node, "blog").spend(400_000),
        )
        verdict(over, "end_turn")
        verdict(under, "none")
        item_of(paused)
        until("the count is stored", lambda: under.id in (node.home / "gate/limits.json").read_text())
        node.process.send_signal(signal.SIGSTOP)
        assert [one.call()[0] for one in (over, under, paused)] == ["end_turn", "none", "end_turn"]
        node.kill()
        assert [one.call()[0] for one in (over, under, paused)] == ["end_turn", "none", "end_turn"]
        assert under.spend(1).call()[0] == "ask", "nobody has counted that reply"
        node.up()
        for one, wanted in ((over, "end_turn"), (under, "none"), (paused, "end_turn")):
            verdict(one, wanted)
        node.end()
        for name in ("limits", "pauses"):
            (node.home / f"gate/{name}.json").write_text(json.dumps({"reached": []}))
        assert {one.call()[0] for one in (over, under, paused)} == {"ask"}


def test_init_sets_replaces_and_removes_the_weekly_cap(tmp_path: Path):
    with open_network(tmp_path) as network:
        node = network.node("laptop")
        (node.user / ".claude/projects").mkdir(parents=True)
        assert "amount of dollars" in node.fault("init", "--yes", "--weekly-usd", "lots", code=2)["message"]
        node.run("init", "--yes", "--weekly-usd", "50")
        node.up().run("claudectl", "init", "--non-interactive", "--budget", "3")
        assert [row["rule"] for row in node.ask("rule")] == ["limit usd=3 per=week then=pause"]
        verdict(session(node, "shop").spend(500_000), "none")
        assert "this week" in verdict(session(node, "blog").spend(500_000), "end_turn")
        assert node.ask("claudectl", "--stats", "--since", "24h")["limits"][0]["eta_s"] == [0, 0, 0]
        node.run("init", "--yes", "--weekly-usd", "0")
        assert node.ask("rule") == []
        until("nothing is left", lambda: not items(node, "") and not (node.home / "gate/limits.json").exists())


def test_a_slow_node_lets_calls_pass_only_on_a_fresh_count_far_below_the_limit(tmp_path: Path):
    with open_network(tmp_path) as network:
        node = started(network, "laptop")
        node.run("rule", "add", "limit usd=3 per=session then=pause")
        far, near = session(node, "shop").spend(100_000), session(node, "shop").spend(850_000)
        for one in (far, near):
            verdict(one, "none")
        path = node.home / "gate/limits.json"
        until("both counts are stored", lambda: len((read_object(str(path)) or {}).get("counted", ())) == 2)
        node.process.send_signal(signal.SIGSTOP)
        try:
            assert far.spend(1).call()[0] == "none"
            word, reason = near.spend(1).call()
            assert (word, "this machine is busy" in reason, "up -d" in reason) == ("ask", True, False)
            stored = read_object(str(path)) or {}
            write_object(str(path), stored | {"spare_ms": stored["spare_ms"] - 60_000})
            assert far.spend(1).call()[0] == "ask"
        finally:
            node.process.send_signal(signal.SIGCONT)
