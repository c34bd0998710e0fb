"""The sandbox of macOS. Shell scripts stand in for ``sandbox-exec``, so nothing here shows that macOS accepts the
profile.
"""

from __future__ import annotations

import os
import re
import shutil
import signal
import socket
import subprocess
import tarfile
import tempfile
from pathlib import Path

import pytest

from mesh.base.errors import Refused
from node.base.config.sandbox_paths import refused_path
from node.base.system import unix_listener
from node.base.system.files import opened_folder
from node.tasks.executor.job import JobSpec
from node.tasks.launcher import seatbelt
from node.tasks.launcher.bwrap import Sandbox, SandboxSpec, sandbox_label, task_binds
from node.tasks.launcher.mounts import Bind
from tests.integration.node.tasks.worker.test_job import prepared
from tests.support.fakes.launched import run_command

FOUND = Sandbox(seatbelt.PROGRAM, reason="passed")
OPEN = 'while [ "$1" != -- ]; do shift; done; shift; exec "$@"'
PASSES = "echo work python proxy"


@pytest.fixture(autouse=True)
def _linux(monkeypatch: pytest.MonkeyPatch) -> None:
    """Linux shows a process's variables in a file."""
    monkeypatch.setattr(seatbelt, "_READ_PROCESS", "import sys; open(f'/proc/{sys.argv[1]}/environ').close()")
    monkeypatch.setattr(seatbelt, "_python_rules", tuple)


def stand_in(folder: Path, script: str) -> str:
    program = folder / "sandbox-exec"
    program.write_text(f"#!/bin/sh\n{script}\n")
    program.chmod(0o700)
    return str(program)


def words_of(*binds: Bind, network: str = "off") -> list[str]:
    return [os.fsdecode(word) for word in seatbelt.build_launch(FOUND, SandboxSpec(binds, {}, "/", network)).arguments]


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        (
            OPEN,
            "allowed what it must forbid: read, list, write, link, signal, variables, connect, socket, gate, replace",
        ),
        ("echo work; echo proxy", "forbade what tasks need: python"),
        ("echo work; echo connect", "must forbid: connect"),
        (
            "echo 'sandbox-exec: sandbox_apply: Operation not permitted' >&2; exit 71",
            "no command works in sandbox-exec: sandbox-exec: sandbox_apply",
        ),
        ("exit 0", "no error message"),
    ],
)
async def test_it_is_no_sandbox_until_its_probe_passes(tmp_path: Path, script: str, reason: str):
    found = await seatbelt.probe(tmp_path, stand_in(tmp_path, script))
    assert reason in found.reason
    assert sandbox_label("require", "off", found) == "none"
    assert os.listdir(tmp_path) == ["sandbox-exec"]


async def test_a_missing_program_or_a_trial_that_cannot_succeed_proves_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    assert "cannot be tested" in (await seatbelt.probe(tmp_path, f"{tmp_path}/sandbox-exec")).reason
    monkeypatch.setattr(seatbelt, "_TRIALS", seatbelt._TRIALS.replace("/bin/ls", "/bin/missing"))
    assert not (await seatbelt.probe(tmp_path, stand_in(tmp_path, PASSES))).works


async def test_after_its_probe_it_is_used_only_where_a_sandbox_is_required(tmp_path: Path):
    found = await seatbelt.probe(tmp_path, stand_in(tmp_path, PASSES))
    assert [sandbox_label(setting, "off", found) for setting in ("auto", "off", "require")] == [
        "none",
        "none",
        "sandbox-exec, network off",
    ]
    own, others = await prepared(tmp_path / "a", found), await prepared(tmp_path / "b", found, owner="ben")
    assert isinstance(own, JobSpec)
    assert (own.sandbox, isinstance(others, Refused)) == (None, True)
    required = await prepared(tmp_path / "c", found, sandbox="require", network="off")
    assert isinstance(required, JobSpec)
    assert required.sandbox is not None
    assert required.sandbox.program == found.program


def test_the_profile_names_only_the_tasks_folders_and_no_path_is_its_text():
    folder = '/Users/a") (allow default) ("/t'
    *parameters, _, profile, last = words_of(*task_binds(folder), Bind("/opt/tool"))
    assert parameters[1::2] == [
        *(f"P{n}={folder}/{name}" for n, name in enumerate(("tree", "repo", "home", "tmp"))),
        "P4=/opt/tool",
    ]
    assert (profile.startswith("(version 1)\n(deny default)\n"), last, profile.count("(")) == (
        True,
        "--",
        profile.count(")"),
    )
    assert profile.count("file-write* (subpath") == profile.count("deny file-write-unlink") == 4
    assert not any(word in profile for word in ("Users", "allow default", " ip "))
    assert [re.findall(r'remote ip "(.*?)"', words_of(network=network)[1]) for network in ("on", "host")] == [
        ["localhost:907"],
        ["*:*"],
    ]


def test_what_deny_default_leaves_open_is_closed():
    """Codex denies the two calls of fcntl; sandbox-runtime, issue 160, and agent-safehouse, pull request 150, report
    the variables.
    """
    assert {"(deny process-info*)", "(deny system-fcntl (fcntl-command 80 110))"} <= set(words_of()[1].splitlines())


def test_a_read_only_folder_in_a_writable_one_is_neither_written_nor_moved():
    *parameters, _, profile, _ = words_of(Bind("/t/home/a/gate"), Bind("/t/home", writable=True))
    assert parameters[1::2] == ["P0=/t/home", "P1=/t/home/a/gate", "P2=/t/home/a"]
    assert profile.endswith(
        '(deny file-write* (subpath (param "P1")))\n(deny file-write-unlink (literal (param "P2")))\n'
    )


@pytest.mark.parametrize("path", ["/private/etc", "/private/tmp", "/private/var/run/a", "/System/Volumes/Data/Users"])
def test_the_real_paths_of_a_macs_shared_folders_are_shown_to_no_task(path: str):
    assert refused_path(path, ())


def test_a_socket_is_made_in_a_folder_whose_path_is_too_long(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(unix_listener, "LINUX", False)
    with (
        tempfile.TemporaryDirectory() as near,
        socket.socket(socket.AF_UNIX) as listener,
        socket.socket(socket.AF_UNIX) as client,
    ):
        (folder := Path(near, "x" * 120)).mkdir()
        with opened_folder(folder) as at:
            unix_listener.listen_in(listener, at, "door", Path(near))
            client.connect(f"/proc/self/fd/{at}/door")
        assert os.listdir(near) == [folder.name]


def test_a_link_in_place_of_a_tasks_folder_opens_nothing(tmp_path: Path):
    (tmp_path / "private").mkdir()
    (tmp_path / "var").symlink_to("private")
    (tmp_path / "private/tree").symlink_to(tmp_path)
    assert words_of(Bind(f"{tmp_path}/var/tree", writable=True))[1] == f"P0={tmp_path.resolve()}/private/tree"


def test_a_command_that_needs_a_mount_is_refused():
    with pytest.raises(Refused, match="no terminal, setup, planner"):
        words_of(*task_binds("/t"), Bind("/t/tree", "/stable/tree", writable=True))


async def test_an_executor_starts_the_command_through_it(tmp_path: Path):
    found = Sandbox(stand_in(tmp_path, f"echo through; {OPEN}"))
    launch = seatbelt.build_launch(
        found, SandboxSpec(task_binds(f"{tmp_path}/task"), {"A": "b", "DYLD_INSERT_LIBRARIES": "x"}, "/")
    )
    assert launch.env == {"A": "b"}
    ran = await run_command(tmp_path, "echo inside; kill -TERM $$", sandboxed=False, sandbox=launch)
    assert (ran.out, ran.exit.status) == (b"through\ninside\n", -signal.SIGTERM)


OF_CODEX = {
    "system-fcntl",
    "fcntl-command",
    "xpc-service-name-prefix",
    "file-map-executable",
    "extension",
    "param",
    "com.apple.sandbox.pty",
    "com.apple.SystemConfiguration.DNSConfiguration",
}
"""Words of openai/codex, codex-rs/sandboxing/src, that sandbox-runtime lacks."""
OF_NEITHER = {"self", "com.apple.dnssd.service"}


@pytest.mark.skipif(not shutil.which("npm"), reason="needs npm")
def test_the_words_of_the_profile_are_those_of_profiles_that_run_on_macs(tmp_path: Path):
    """A misspelt operation, filter or service would show only on a Mac."""
    subprocess.run(
        ["npm", "pack", "--silent", "@anthropic-ai/sandbox-runtime@0.0.78"],
        cwd=tmp_path,
        check=True,
        capture_output=True,
    )
    with tarfile.open(next(tmp_path.glob("*.tgz"))) as package:
        theirs = package.extractfile("package/dist/sandbox/macos-sandbox-utils.js").read().decode()
    profile = "".join(
        words_of(Bind("/t", writable=True), Bind("/t/a/b"), network=network)[-2] for network in ("on", "host")
    )
    names = re.findall(r'\((?:sysctl-name|sysctl-name-prefix|global-name|extension) "(.*?)"', profile)
    words = {*re.findall(r"[A-Za-z][\w*-]+", re.sub(r'"[^"]*"', "", profile)), *names}
    assert {word for word in words if word not in theirs} <= OF_CODEX | OF_NEITHER
