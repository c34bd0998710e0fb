"""Machines with one home folder, as over NFS: each starts its own hook, and each reply is counted once."""

from __future__ import annotations

import json
import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from node.base.home.paths import find_home
from node.hooks.plugins import install, machines
from node.hooks.plugins.install import Plugin, find_plugins
from node.sessions.shared_home import SILENT_D, SharedHome
from node.sessions.transcripts.store import DAY_MS, KEEP_D, FileReading

KEY = ("claude", "old")


class Site:
    """The machines ``one`` and ``two``, which have installed the plugin in this order."""

    def __init__(self, top: Path, patch: pytest.MonkeyPatch) -> None:
        self._top, self._patch = top, patch
        self.folder = top / "user/.claude"
        self.folder.mkdir(parents=True)
        self.transcript = os.path.realpath(self.folder / "projects/shop/old.jsonl")
        python = top / "python"
        python.write_text('#!/bin/sh\nshift 3; echo "$@"\n')
        python.chmod(0o755)
        patch.setattr(machines, "hook_argv", lambda *_: [str(python), "-I", "-S", __file__])
        for since_ms, name in enumerate(("one", "two"), 1):
            (top / f"{name}-away").mkdir()
            with self.on(name) as plugin:
                plugin.install(since_ms)

    @contextmanager
    def on(self, name: str) -> Iterator[Plugin]:
        """Act on one machine, which does not see the other's home of HiveMesh."""
        for module in (install, machines):
            self._patch.setattr(module, "host_name", lambda: name)
        home = (self._top / f"{name}-away").rename(self._top / name)
        try:
            yield find_plugins(find_home(str(home), {}), {"claude": [self.folder]}, {"PATH": ""})[0]
        finally:
            home.rename(self._top / f"{name}-away")

    def sessions(self, name: str, now_ms: int) -> SharedHome:
        with self.on(name) as plugin:
            shared = SharedHome(plugin.home, {"claude": [self.folder]})
            shared.refresh(now_ms)
        return shared

    def hook(self) -> str:
        """Run the installed hook as Claude Code does, and return the arguments that it gets."""
        hooks = json.loads((self.folder / "skills/hivemesh/hooks/hooks.json").read_text())["hooks"]
        words = ["sh", "-c", hooks["PreToolUse"][0]["hooks"][0]["command"]]
        return subprocess.run(words, input="{}", capture_output=True, text=True, check=False).stdout

    def of_others(self, shared: SharedHome, times: dict[str, int]) -> set[str]:
        position: Any = SimpleNamespace(path=self.transcript, agent=KEY[0], session=KEY[1], last_ms=0)
        usages: Any = tuple(SimpleNamespace(message_id=reply) for reply in times)
        [own] = shared.own_parts([FileReading(position, False, usages, (), times=times)], 0)
        return set(own.counted_elsewhere)


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Site:
    return Site(tmp_path, monkeypatch)


def read_ms() -> int:
    return time.time_ns() // 1_000_000


def test_the_hook_gets_the_home_of_its_own_machine_and_neither_machine_rewrites_the_plugin(site: Site) -> None:
    for name in ("one", "two"):
        with site.on(name) as plugin:
            assert site.hook() == f"PreToolUse --agent claude --home {plugin.home.data_dir}\n"
            assert plugin.plan_install() == []


def test_the_plugin_stays_until_the_last_machine_removes_it(site: Site) -> None:
    with site.on("one") as plugin:
        plugin.remove()
        assert site.hook() == ""
    with site.on("two") as plugin:
        assert site.hook().endswith(f" --home {plugin.home.data_dir}\n")
        plugin.remove()
    assert [file for file in site.folder.rglob("*") if file.is_file()] == []


def test_a_session_that_moves_is_listed_once_and_each_reply_counts_once(site: Site) -> None:
    now_ms = read_ms()
    one, two = site.sessions("one", now_ms), site.sessions("two", now_ms)

    def listing() -> list[bool]:
        for shared in (one, two):
            shared.judge_all({KEY: site.transcript})
        return [KEY not in shared.elsewhere for shared in (one, two)]

    assert listing() == [True, False], "what no node saw run belongs to the first machine"
    two.take({KEY: now_ms - 1}, {}, now_ms)
    assert KEY in two.arrived_ms
    assert listing() == [False, True]
    times = {"early": now_ms - 1, "late": now_ms + DAY_MS}
    assert [site.of_others(shared, times) for shared in (one, two)] == [{"late"}, {"early"}]

    one.take({KEY: now_ms - 1_000}, {}, now_ms)
    assert listing() == [False, True], "an older process does not take it back"
    one.take({KEY: now_ms - 1_000}, {KEY: now_ms + DAY_MS}, now_ms)
    assert listing() == [True, False], "a new prompt does"


def test_a_machine_that_was_long_silent_gets_no_further_sessions(site: Site) -> None:
    two = site.sessions("two", read_ms() + (SILENT_D + 1) * DAY_MS)
    two.judge_all({KEY: site.transcript})
    assert two.elsewhere == set()


def test_only_old_notes_on_sessions_are_deleted(site: Site) -> None:
    now_ms = read_ms()
    site.sessions("two", now_ms).take({KEY: 0, ("claude", "new"): 0}, {}, now_ms)
    notes = site.folder / machines.SESSIONS_FOLDER
    os.utime(notes / "claude-old", (0, (now_ms - (KEEP_D + 1) * DAY_MS) / 1000))
    site.sessions("one", now_ms)
    assert os.listdir(notes) == ["claude-new"]
