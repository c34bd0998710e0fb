"""The choice of links in a simulated mesh of 1,000 machines."""

from __future__ import annotations

import pytest

from tests.unit.mesh.overlay.test_peer_selection import check_mesh


@pytest.mark.parametrize("dialable", [1.0, 0.6], ids=["all", "40 % not dialable"])
def test_a_mesh_of_1000_is_whole_short_and_of_bounded_degree(dialable: float):
    check_mesh(1000, dialable, seed=1)
