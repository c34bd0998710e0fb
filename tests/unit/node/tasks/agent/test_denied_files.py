"""The paths that a sandbox covers for an agent."""

from __future__ import annotations

import errno
import os
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from mesh.base.errors import Refused
from node.base.messages.terminals import TerminalSpec
from node.hooks.gate.compiled import compile_rules
from node.tasks.agent import denied_files
from node.tasks.agent.denials import compile_carried
from node.tasks.agent.denied_files import (
    _close,
    _regular_files,
    _Rules,
    _with_whole_folders,
    close_for_successor,
    closes_any_file,
)
from node.tasks.agent.hidden_paths import ClosedPaths, load_closed, store_closed
from node.tasks.executor.spawn import _spawn_sandboxed
from node.tasks.launcher.bwrap import Sandbox, SandboxSpec, build_launch
from node.tasks.launcher.mounts import Bind
from node.tasks.launcher.seatbelt import build_launch as build_profile


def test_only_a_folder_without_a_readable_file_is_hidden_whole():
    denied = {"keys/a/one", "keys/two", "config/prod.yml", "config/old/prod.yml", ".env"}
    hidden = _with_whole_folders(denied, denied | {"config/dev.yml"})
    assert hidden == {"keys/", "config/prod.yml", "config/old/", ".env"}


def test_no_mount_follows_a_link_or_makes_a_file(tmp_path: Path):
    (tmp_path / "real").mkdir()
    (tmp_path / "real/key").touch()
    (tmp_path / "folder").symlink_to("real")
    (tmp_path / "file").symlink_to("real/key")
    assert _regular_files(tmp_path, {"real/key", "folder/key", "file", "missing"}) == {"real/key"}


def _closed(tree: Path, *lines: str, sandbox: str = "bwrap") -> ClosedPaths:
    context: Any = SimpleNamespace(sandbox=sandbox, directory=SimpleNamespace(me=SimpleNamespace(name="mini")))
    rules = _Rules(tree, "codex", {**compile_rules(()), "rules": compile_carried(lines)})
    files = set(rules.search())
    return _close(context, rules, set(filter(rules.hides, files)), files)


def test_only_a_sandboxs_denial_or_a_rule_for_all_tools_binds_commands(tmp_path: Path):
    for name in ("lock", "generated", "key", "a.pem", "sample.pem"):
        (tmp_path / name).touch()
    plain = ("deny tool=Read path=lock", "deny tool=Edit path=./generated")
    assert _closed(tmp_path, *plain) == ClosedPaths()
    closed = _closed(tmp_path, "deny path=key", "deny path=*.pem except=sample.pem", f"{plain[1]} sandbox=yes")
    assert (set(closed.hidden), closed.read_only) == ({"key", "a.pem"}, ("generated",))
    assert not closes_any_file([*plain, "deny path=key", "deny path=./missing sandbox=yes"], tmp_path)
    assert closes_any_file(["deny path=./key sandbox=yes"], tmp_path)


def test_an_exception_opens_nothing_that_another_denial_closes_or_that_lies_behind_a_link(tmp_path: Path):
    (tmp_path / "link").symlink_to("/")
    whole = "deny tool=Edit path=./** sandbox=yes except=./out|./src|./link/etc|./../up"
    closed = _closed(tmp_path, whole, "deny tool=Edit path=./src sandbox=yes")
    assert (set(closed.read_only), closed.writable) == ({".", "src"}, ("out",))


def test_a_machine_without_a_sandbox_refuses_only_if_a_file_needs_one(tmp_path: Path):
    line = "deny tool=Edit path=./generated sandbox=yes"
    _closed(tmp_path, line, sandbox="none")
    (tmp_path / "generated").touch()
    with pytest.raises(Refused, match="protect generated from the agent, and mini has none"):
        _closed(tmp_path, line, sandbox="none")


def test_no_sandbox_is_made_once_a_link_leads_to_a_read_only_path(tmp_path: Path):
    (tmp_path / "tree").mkdir()
    binds = ClosedPaths(read_only=("docs/api",)).binds(tmp_path, ["/tree"])
    launch = build_launch(Sandbox("/nonexistent"), SandboxSpec(binds, {}, "/"))
    (tmp_path / "tree/docs").symlink_to(tmp_path)
    command: Any = SimpleNamespace(argv=(b"true",))
    with open(os.devnull, "wb") as errors:
        assert _spawn_sandboxed(command, launch, {}, {2: errors.fileno()}, ()) == (0, 0, errno.ELOOP)


def test_the_profile_of_macos_denies_what_linux_covers(tmp_path: Path):
    tree = str(tmp_path / "tree")
    binds = (Bind(tree, writable=True), *ClosedPaths(("key",), ("docs",)).binds(tmp_path, [tree]))
    *words, profile, _ = map(os.fsdecode, build_profile(Sandbox(), SandboxSpec(binds, {}, "/")).arguments)
    names = {word.rpartition("/")[2]: word.partition("=")[0] for word in words}
    assert f'(deny file-read-data file-write* (subpath (param "{names["key"]}")))' in profile
    assert f'(deny file-write* (subpath (param "{names["docs"]}")))' in profile


def test_an_agent_that_takes_over_a_copy_adds_what_its_own_sandbox_closes(tmp_path: Path):
    profile = 'default_permissions = "a"\n[permissions.a]\nextends = ":workspace"\n'
    (tmp_path / "tree/.codex").mkdir(parents=True)
    (tmp_path / "tree/.codex/config.toml").write_text(f'{profile}filesystem.":workspace_roots".second = "deny"')
    for name in ("first", "second", "open"):
        (tmp_path / "tree" / name).touch()
    store_closed(tmp_path, ClosedPaths(hidden=("first",)))
    context: Any = SimpleNamespace(
        sandbox="bwrap",
        folder_of=lambda _: tmp_path,
        shell=SimpleNamespace(home=f"{tmp_path}/user"),
        environment={"HOME": f"{tmp_path}/user"},
    )
    spec = SimpleNamespace(agent=None, terminal=TerminalSpec("codex"), agent_config=None, folder=b"")
    task: Any = SimpleNamespace(key=None, spec=spec)
    close_for_successor(context, task)
    assert load_closed(tmp_path) == ClosedPaths(hidden=("first", "second"))


def test_more_closed_files_than_a_sandbox_can_close_are_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(denied_files, "HIDDEN_MAX", 2)
    fitting = ClosedPaths(hidden=("key",), read_only=("docs",))
    denied_files._store(tmp_path, fitting)
    with pytest.raises(Refused, match="3 files are denied to the agent"):
        denied_files._store(tmp_path, ClosedPaths(hidden=("key", "other"), read_only=("docs",)))
    assert load_closed(tmp_path) == fitting
