"""A limit and the headless runs of the real agents; every reply of the stand-in uses 1,100 tokens."""

from __future__ import annotations

from pathlib import Path

from node.hooks.gate.pauses import LIMITS, read_brakes
from tests.process.nodes import open_network, repository, until
from tests.support.fakes.agents import needs, open_agents

pytestmark = needs("claude", "codex", "tmux")


def test_a_headless_run_at_a_limit_says_why_and_costs_nothing(tmp_path: Path):
    with open_network(tmp_path) as network, open_agents(laptop := network.node("laptop")) as agents:
        laptop.up().run("init", "--yes")
        agents.trust_hooks()
        top = repository(laptop, "headless")
        laptop.run("rule", "add", "limit tokens=1k per=project project=headless then=pause")
        steps = "\n".join(f"DO touch ran-{number}" for number in range(3))
        ran = agents.headless("claude", top, steps, "--permission-mode", "acceptEdits")
        assert "HiveMesh stopped this run: the limit" in ran.err
        # The reply that crosses the limit may reach the transcript only after its own call.
        assert {path.name for path in top.glob("ran-*")} <= {"ran-0"}
        assert not agents.models.heard("is reached"), "the turn has ended"
        until(
            "the hook's file has it",
            lambda: "project=headless" in str(read_brakes(f"{laptop.home}/gate", LIMITS).get("reached")),
        )
        for agent in ("claude", "codex"):
            refused = agents.headless(agent, top, "SAY unpaid")
            assert "is reached" in refused.out + refused.err, refused.err
        assert not agents.models.heard("SAY unpaid")
