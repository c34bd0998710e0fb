"""The models that the pinned agents choose have prices, and what changes a price is read from their transcripts."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.process.nodes import open_network, repository, until
from tests.process.prompts import verb
from tests.support.fakes.agents import needs, open_agents


@needs("claude", "codex")
def test_the_defaults_and_aliases_of_the_agents_have_prices(tmp_path: Path):
    with open_network(tmp_path) as network, open_agents(mini := network.node("mini")) as agents:
        shop, stated = repository(mini), {}
        for alias in ("default", "opus", "sonnet", "haiku", "fable"):
            ran = agents.headless("claude", shop, "SAY ok", "--model", alias, "--output-format", "json")
            for model, used in json.loads(ran.out)["modelUsage"].items():
                stated[model] = stated.get(model, 0) + used["costUSD"]
        for tier in ((), ("-c", 'service_tier="fast"')):
            agents.headless("codex", shop, "SAY ok", *tier)
        mini.up()
        until("all are counted", lambda: len(verb(mini, "spend", by="model")["rows"]) == len(stated) + 2)
        found = verb(mini, "spend", by="model")
        assert found["unpriced"] == []
        usd = {row["key"]: row["usd"] for row in found["rows"]}
        assert {model: usd.pop(model) for model in stated} == pytest.approx(stated, abs=5e-6)
        standard, fast = sorted(usd)
        assert (fast, usd[fast]) == (f"{standard}:fast", pytest.approx(2 * usd[standard], rel=0.01))
