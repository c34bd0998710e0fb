"""The sandbox probe: it accepts only tested isolation, and explains how to fix a failure."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
import trio

from node.tasks.launcher import probe
from node.tasks.launcher.bwrap import Sandbox
from node.tasks.launcher.probe import SandboxProbe, probe_sandbox

MACHINE = os.uname().machine


def program(folder: Path, script: str) -> dict[str, str]:
    """An environment whose ``bwrap`` is a shell script."""
    file = folder / "bin" / "bwrap"
    file.parent.mkdir()
    file.write_text(f"#!/bin/sh\n{script}\n")
    file.chmod(0o755)
    return {"PATH": str(file.parent)}


async def test_without_bwrap_the_probe_says_how_to_install_it(tmp_path: Path):
    found = await probe_sandbox({"PATH": str(tmp_path)}, tmp_path, MACHINE)
    assert not found.works
    assert "not installed" in found.reason
    assert "apt install bubblewrap" in found.mend


async def test_an_error_of_bwrap_is_shown_with_its_fix(tmp_path: Path):
    environ = program(tmp_path, "echo 'bwrap: setting up uid map: Permission denied\033[31m' >&2; exit 1")
    found = await probe_sandbox(environ, tmp_path, MACHINE)
    assert not found.works
    assert found.reason.startswith("bwrap: setting up uid map: Permission denied")
    assert "\033" not in found.reason
    assert "user namespaces" in found.mend
    assert os.listdir(tmp_path) == ["bin"], "its folder is removed"


@pytest.mark.parametrize("script", ["exit 0", "printf wor", "printf 'works\\n'", 'while [ "$1" != -- ]; do shift; done; shift; exec "$@"'])
async def test_a_program_that_does_not_isolate_is_not_accepted(tmp_path: Path, script: str):
    """Also a program that runs the command without a sandbox: then forbidden actions succeed."""
    found = await probe_sandbox(program(tmp_path, script), tmp_path, MACHINE)
    assert not found.works
    assert found.reason


async def test_a_hanging_probe_is_stopped(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(probe, "PROBE_S_MAX", 0.2)
    with trio.fail_after(10):
        found = await probe_sandbox(program(tmp_path, "exec sleep 60"), tmp_path, MACHINE)
    assert "did not end" in found.reason


async def test_an_unsupported_processor_has_no_sandbox(tmp_path: Path):
    found = await probe_sandbox(program(tmp_path, "exit 0"), tmp_path, "s390x")
    assert "s390x" in found.reason


async def test_the_probe_runs_again_on_request():
    answers = [Sandbox(reason="no"), Sandbox("/usr/bin/bwrap")]

    async def look() -> Sandbox:
        await trio.lowlevel.checkpoint()
        return answers.pop(0)

    probe = SandboxProbe(look)
    assert not probe.found.works
    assert (await probe.look()).reason == "no"
    assert (await probe.look()).works
    assert probe.found.works


async def test_an_unforeseen_error_of_the_probe_means_no_sandbox(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture):
    monkeypatch.setattr(probe, "build_launch", lambda *_, **__: "".secret)
    found = await probe_sandbox(program(tmp_path, "echo bubblewrap 0.8.0"), tmp_path, MACHINE)
    assert not found.works
    assert "unexpected error" in found.reason
    assert "AttributeError" in caplog.text
