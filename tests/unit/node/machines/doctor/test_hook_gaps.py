"""The logins and sessions that a machine reports as out of its rules' reach."""

from __future__ import annotations

import os
import sys
import time
from dataclasses import astuple
from types import SimpleNamespace

import pytest

from mesh.base.codec import encode
from node.base.config.settings import load_settings
from node.base.home.paths import find_home
from node.base.messages.everywhere import Enforcement, Gap, RulesBody
from node.hooks.plugins.install import Plugin
from node.hooks.plugins.receipts import Receipt
from node.limits.everywhere import gaps
from node.limits.hold.merge import BODY_BYTES_MAX
from node.machines.doctor.watch_protections import ProtectionWatch, hook_gaps


@pytest.fixture
def plugin(tmp_path, monkeypatch) -> Plugin:
    monkeypatch.setenv("HOME", str(tmp_path))
    if sys.platform == "linux":
        monkeypatch.setitem(sys.modules, "psutil", None)  # Only the tests install it there.
    for name in (".claude", "home"):
        (tmp_path / name).mkdir()
    return Plugin(find_home(str(tmp_path / "home"), {}), Receipt("claude", str(tmp_path / ".claude")))


@pytest.mark.parametrize(
    ("agent", "health", "began_before_hooks", "heard", "wanted"),
    [
        ("claude", (), False, (), []),
        ("claude", (), True, (), [("unguarded", "one", 1)]),
        ("claude", (), True, ("one",), []),
        ("claude", ("unguarded",), False, ("one",), [("unguarded", "one", 1)]),
        ("cursor", (), False, (), [("other_agent", "cursor", 1)]),
    ],
)
def test_a_running_session(plugin, agent, health, began_before_hooks, heard, wanted):
    plugin.install(int(1_000 * time.time()) + 60_000 if began_before_hooks else 1)
    body = SimpleNamespace(agent=agent, session="one", health=health, guarded_again=False)
    session = SimpleNamespace(pid=os.getpid(), body=body)
    found = hook_gaps(plugin.home, load_settings(plugin.home, os.environ), [], [session], heard, [])
    assert list(map(astuple, found)) == wanted


def test_a_session_that_is_guarded_again_is_no_gap(plugin):
    plugin.install(1)
    body = SimpleNamespace(agent="claude", session="one", health=("unguarded",), guarded_again=True)
    session = SimpleNamespace(pid=os.getpid(), body=body)
    assert hook_gaps(plugin.home, load_settings(plugin.home, os.environ), [], [session], ["one"], []) == []


def test_hooks_that_are_unchecked_missing_working_or_switched_off(plugin):
    settings = load_settings(plugin.home, os.environ)
    watch = ProtectionWatch(plugin.home, lambda: settings, list)

    def kinds() -> list[str]:
        watch.look(settings, [])
        return [gap.kind for gap in watch.gaps]

    assert [gap.kind for gap in watch.gaps] == ["unchecked"]
    assert kinds() == ["no_hooks"]
    plugin.install(1)
    assert kinds() == []
    (plugin.folder / "settings.json").write_text('{"disableAllHooks": true}')
    assert kinds() == ["broken_hooks"]


def test_the_longest_report_fits_a_record_and_an_unknown_kind_is_shown():
    kinds = (gaps.NO_HOOKS, gaps.BROKEN_HOOKS, gaps.UNGUARDED, gaps.OTHER_AGENT, gaps.COMMAND, gaps.OUTDATED)
    found = tuple(
        gap for kind in (*kinds, gaps.UNCOUNTED, gaps.SWITCHED_OFF) for gap in gaps.gaps_of(kind, ["x" * 200] * 1_000)
    )
    assert len(encode(RulesBody(report=Enforcement(bytes(8), found)))) <= BODY_BYTES_MAX
    assert gaps.gap_json(Gap("later", "a\nb", 2), "mini", is_here=False)["text"].endswith("a b (and 1 more)")
