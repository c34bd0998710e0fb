"""The systemd unit: accepted by systemd's own checker, whatever stands in the paths."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from node.base.system.systemd import parse_unit, render_unit

NAMES = ["plain", "with space", "50%h", "$HOME and ${HOME}", "a\\b\"c'd", "semi;colon #x", "유니코드", "=a=b"]


@pytest.mark.parametrize("name", NAMES)
def test_a_unit_is_read_back_as_it_was_written(name: str):
    command, environ = (
        [f"/opt/{name}/hivemesh", "--home", f"/srv/{name}", "up"],
        {"PATH": f"/opt/{name}:/usr/bin", "LANG": "C"},
    )
    assert parse_unit(render_unit("comment", command, environ)) == (command, environ)


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="needs systemd-analyze")
@pytest.mark.parametrize("name", NAMES)
def test_systemd_accepts_the_unit_and_finds_its_program(tmp_path: Path, name: str):
    program = tmp_path / name / "hivemesh"
    program.parent.mkdir()
    program.write_text("#!/bin/sh\n")
    unit = tmp_path / "hivemesh.service"
    command = [str(program), "--home", str(program.parent), "up"]
    unit.write_bytes(render_unit("comment", command, {"PATH": f"{program.parent}:/bin"}))
    program.chmod(0o755)
    done = verify(unit)
    assert (done.returncode, done.stderr) == (0, "")
    # It has found the program under this path, and not overlooked that there is none.
    program.chmod(0o600)
    assert "not executable" in verify(unit).stderr or b"/usr/bin/env" in unit.read_bytes()


def verify(unit: Path) -> subprocess.CompletedProcess[str]:
    runtime = unit.parent / "runtime"
    runtime.mkdir(exist_ok=True)
    environ = {**os.environ, "XDG_RUNTIME_DIR": str(runtime), "HOME": str(unit.parent), "LC_ALL": "C.UTF-8"}
    return subprocess.run(
        ["systemd-analyze", "--user", "verify", str(unit)],
        env=environ,
        capture_output=True,
        text=True,
        timeout=30,
        check=False,
    )


def test_tasks_survive_a_restart_of_the_service():
    assert b"\nKillMode=process\n" in render_unit("comment", ["/bin/true"], {})


def test_a_unit_that_someone_changed_is_read_as_far_as_possible():
    assert parse_unit(b'ExecStart="/a b/c\nEnvironment=PATH=/x\nUser=\xff\n') == ([], {"PATH": "/x"})
