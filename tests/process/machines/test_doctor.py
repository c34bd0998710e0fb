"""Troubles of one machine: each is made to happen, ``doctor`` names it, and its advice ends it."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from node.cli.commands.doctor.troubles import TROUBLES
from tests.process.base.test_disk import on_disk, private_disk
from tests.process.nodes import ROOT, Node
from tests.process.troubles import follow, gone, impatient, named, open_clinic, patient, rows, up

DOCTOR = "node.cli.commands.doctor.command"
as_root = pytest.mark.skipif(os.getuid() != 0, reason="needs root")


@pytest.fixture
def mini(tmp_path: Path) -> Iterator[Node]:
    with open_clinic(tmp_path) as network:
        yield patient(network)


def test_the_manual_names_every_trouble():
    page = (ROOT / "docs/guides/troubleshooting.md").read_text()
    paragraph = page.partition("one of these names:\n\n")[2].partition("\n\n")[0]
    assert re.findall("`([^`]+)`", paragraph) == list(TROUBLES)


def test_every_trouble_is_made_to_happen_and_no_other_is_named():
    tests = "".join(path.read_text() for path in (ROOT / "tests").rglob("test_doctor*.py"))
    assert set(re.findall(r'named\(\s*\w+,\s+"([a-z ]+)"', tests)) == set(TROUBLES)


def test_doctor_names_a_forgotten_hold(mini: Node):
    up(mini)
    for scope in ((), ("--here",), ("--project", "shop")):
        mini.run("fleet", "hold", *scope)
        follow(named(mini, "hold"), "hivemesh fleet release", mini)
        gone(mini, "hold")


@as_root
def test_keys_that_others_can_read_or_own(tmp_path: Path):
    (folder := tmp_path / "with space").mkdir()
    with open_clinic(folder) as network:
        up(mini := patient(network))
        (key := mini.home / "identity/node.key").chmod(0o644)
        follow(row := named(mini, "keys", str(key)), row["mend"], mini)
        os.chown(key, 65534, -1)
        follow(row := named(mini, "owner", str(key)), row["mend"].partition(": ")[2], mini)
        gone(mini, "keys", "owner")


def test_doctor_names_a_restored_database(mini: Node):
    up(mini)
    mini.end()
    old = (mini.home / "hive.db").read_bytes()
    up(mini)
    mini.end()
    (mini.home / "hive.db").write_bytes(old)
    up(mini)
    follow(named(mini, "restored", "hive.db"), "hivemesh doctor --accept-restore", mini)
    gone(mini, "restored")


def test_a_disk_that_is_nearly_full(mini: Node):
    shutil.rmtree(mini.home)
    with private_disk(mini):
        on_disk(mini, "mount", "-o", "remount,size=110m", str(mini.home))
        on_disk(mini, "fallocate", "-l", "20m", str(mini.home / "ballast"))
        assert named(mini, "disk", "MB free")["state"] == "fail"
        on_disk(mini, "rm", str(mini.home / "ballast"))
        assert named(mini, "disk", "MB free")["state"] == "warn"
        on_disk(mini, "mount", "-o", "remount,ro,size=2g", str(mini.home))
        named(mini, "disk", "read-only")
        on_disk(mini, "mount", "-o", "remount,rw", str(mini.home))
        assert [row for row in rows(mini) if row["trouble"] == "disk"] == []


@contextmanager
def namespace(node: Node, option: str, script: str) -> Iterator[None]:
    """Let a machine's commands run in a new user or mount namespace, which a script has prepared."""
    words = [
        "unshare",
        *(["-Ur"] if option == "user" else ["-m"]),
        "sh",
        "-c",
        f"{script} && echo ready && exec sleep 600",
    ]
    with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as holder:
        try:
            if (said := holder.stdout.readline()) != "ready\n":
                pytest.skip(f"no such namespace can be made here: {said.strip()}")
            node.prefix = ["nsenter", f"--target={holder.pid}", f"--{option}", "--preserve-credentials", "--"]
            yield
        finally:
            holder.kill()


def test_doctor_ends_also_if_the_disk_of_the_home_hangs(mini: Node):
    """Nobody serves the file system that is mounted over the home."""
    with namespace(
        mini,
        "mount",
        f"exec 3<>/dev/fuse && mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 hung {mini.home}",
    ):
        with impatient(mini, DOCTOR, FILES_S=4):
            assert named(mini, "stuck")["check"] == "home"
        on_disk(mini, "umount", "-c", "-l", "-i", str(mini.home))
        gone(mini, "stuck")


@pytest.mark.parametrize("kind", ["garbage", "loop"])
def test_doctor_answers_whatever_the_files_of_the_home_are(mini: Node, kind: str):
    (mini.user / ".claude").mkdir()
    up(mini)
    mini.run("init", "--yes", "--no-service", "--agent", "claude")
    mini.end()
    settings = mini.home / "config.toml"
    files = [
        path
        for folder in (mini.home, mini.user / ".claude")
        for path in folder.rglob("*")
        if path.is_file() and path != settings
    ]
    for some in (files, [settings]):
        for path in some:
            path.unlink()
            {"garbage": lambda path: path.write_bytes(b"\xff{[" * 2000), "loop": lambda path: path.symlink_to(path)}[
                kind
            ](path)
        found = rows(mini)
        assert any(row["state"] == "fail" for row in found)
        assert [row for row in found if "this check failed" in row["found"]] == []
    shutil.rmtree(mini.home)


def test_a_damaged_plugin_and_damaged_compiled_rules(mini: Node):
    (mini.user / ".claude").mkdir()
    mini.run("init", "--yes", "--no-service", "--agent", "claude")
    for path in (mini.user / ".claude/skills/hivemesh/hooks/hooks.json", mini.home / "gate/rules.json"):
        path.write_text("{")
        follow(named(mini, "plugin", path.parent.name), "hivemesh init --upgrade", mini)
        gone(mini, "plugin")
