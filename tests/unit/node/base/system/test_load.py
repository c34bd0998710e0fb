"""Tests of the figures that a machine gives about its load."""

from __future__ import annotations

import os

import pytest

from node.base.system.load import available_bytes, idle_processors, processors


def test_the_figures_lie_within_what_the_machine_has(monkeypatch: pytest.MonkeyPatch):
    assert 0 <= (available_bytes() or 0) <= os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    for load, idle in ((0.0, processors()), (1e6, 0)):
        monkeypatch.setattr(os, "getloadavg", lambda load=load: (load, 0.0, 0.0))
        assert idle_processors() == idle
