"""The table of rights has a row for each route, and for each operation that an agent may call."""

from __future__ import annotations

import json
from pathlib import Path

from tests.features.fleet import open_network
from tests.process.nodes import ROOT
from tests.process.terminals import ask
from tests.process.web.rights import test_effects
from tests.process.web.rights.table import NOT_CALLED, OPERATIONS, ROUTES, Apart
from tests.support.fakes.phones import Visitor

HOW = (
    'add a row to {} in tests/process/web/rights/table.py: "NAME": {{valid fields}}. If it gives text to an agent, '
    'write "NAME": Apart("test_...") and try it with the real agents in test_effects.py'
)


def test_each_route_has_a_row(tmp_path: Path):
    with open_network(tmp_path) as network:
        node = network.node("laptop").up("--api", "127.0.0.1:0")
        paths = Visitor(ask(node, "dashboard")["url"]).ask("/api/openapi.json")[1]["paths"]
    served = {f"{method.upper()} {path}" for path, methods in paths.items() for method in methods}
    assert served == set(ROUTES), HOW.format("ROUTES")


def test_each_operation_of_agents_has_a_row():
    listed = json.loads((ROOT / "tests/support/vectors/operations.json").read_text())
    allowed = {name for name, rights in listed.items() if rights["agents"] != "refused"}
    assert allowed == {*OPERATIONS, *NOT_CALLED}, HOW.format("OPERATIONS")


def test_each_row_that_stands_apart_has_its_test():
    named = {row.test for row in (ROUTES | OPERATIONS).values() if isinstance(row, Apart)}
    assert named <= vars(test_effects).keys()
