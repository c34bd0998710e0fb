"""Tests of joining with codes and phrases between real nodes, and of the messages on both sides if that fails."""

from __future__ import annotations

from pathlib import Path

from tests.features.machines.test_codes import another, two
from tests.process.nodes import open_network


def test_a_typo_costs_nothing_and_three_wrong_codes_burn_it(tmp_path: Path):
    """Both screens say so, and nobody became a member."""
    with open_network(tmp_path) as network:
        studio, mini = two(network)
        code = studio.ask("invite", "--code")["code"]
        typo = code[:-1] + ("A" if code[-1] != "A" else "B")
        fault = mini.fault("join", typo, code=5)
        assert "typo" in fault["message"]
        assert "no attempt was used" in fault["hint"]
        assert studio.ask("status")["warnings"] == []
        messages = [mini.fault("join", another(code), code=5)["message"] for _ in range(3)]
        assert ["burned" in message for message in messages] == [False, False, True]
        assert any("burned after three wrong attempts" in warning for warning in studio.ask("status")["warnings"])
        studio.end()
        studio.up(listen=studio.facts["listen"][0])
        assert "no" in mini.fault("join", code, code=5)["message"]
        assert studio.peers() == []
