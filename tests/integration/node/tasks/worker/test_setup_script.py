"""Identity and dependencies of a setup script."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from node.base.messages.auto_setup import Install
from node.tasks.requester.request import RunRequest
from node.tasks.worker.install_outcomes import InstallOutcome, parse_outcomes_untrusted
from node.tasks.worker.setup_script import blob_id, lock_files, programs_in, setup_command
from tests.integration.node.tasks.requester.test_import_result import pair
from tests.support.fakes.launched import real_sandbox
from tests.support.fakes.trees import write


@pytest.mark.parametrize("content", [b"", b"#!/bin/sh\necho a\n", bytes(range(256))])
def test_blob_ids_are_those_of_git(content: bytes):
    output = subprocess.run(["git", "hash-object", "--stdin"], input=content, capture_output=True, check=True).stdout
    assert blob_id(content, sha256=False).hex() == output.decode().strip()
    assert len(blob_id(content, sha256=True)) == 32


def test_lock_files_are_named_in_comments():
    content = (
        b"#!/bin/sh\n# hivemesh: lock uv.lock  web/package-lock.json\r\necho '# hivemesh: lock no'\n"
        b" # hivemesh: lock no\n# hivemesh: lock more\n#hivemesh: lock no\n"
    )
    assert lock_files(content) == [b"uv.lock", b"web/package-lock.json", b"more"]
    assert len(lock_files(b"# hivemesh: lock " + b"x " * 100)) == 100


def test_cached_folders_are_found_by_name_by_path_and_in_the_home():
    words = setup_command([".venv", "web/dist", "~/.cargo", "~/.rustup/toolchains"], "/kept", 10 << 10)
    assert words[4:] == (
        b"/kept",
        b"10",
        b".cargo .rustup/toolchains",
        b"-name",
        b".venv",
        b"-o",
        b"-path",
        b"./web/dist",
    )
    assert setup_command([], "", 0)[4:] == (b"", b"0", b"")


@pytest.mark.parametrize("mode", [0o644, 0o755])
@pytest.mark.parametrize(
    ("encoding", "end"), [("utf-8", "\n"), ("utf-8", "\r\n"), ("utf-8-sig", "\n"), ("utf-16", "\r\n")]
)
def test_a_script_runs_by_its_first_line_however_it_was_saved(tmp_path: Path, mode: int, encoding: str, end: str):
    (tmp_path / ".hivemesh").mkdir()
    setup = tmp_path / ".hivemesh" / "setup"
    text = '#!/usr/bin/env bash\nset -o pipefail\ncd "$(dirname "${BASH_SOURCE[0]}")/.."\necho ök >made\n'
    setup.write_text(text, encoding, newline=end)
    setup.chmod(mode)
    env = {"PATH": "/usr/bin:/bin", "TMPDIR": str(tmp_path)}
    subprocess.run(setup_command([], "", 0), cwd=tmp_path, env=env, check=True)
    assert (tmp_path / "made").read_bytes() == "ök\n".encode()
    assert list(setup.parent.iterdir()) == [setup]


def test_the_programs_of_a_script_are_its_first_words():
    script = (
        b"#!/bin/sh\nset -e\n# uv is needed\nif [ -f uv.lock ]; then\n  uv sync && npm ci\nfi\n"
        b"(cd web; pnpm install)\nX=1 make\nexec ./tool\n"
    )
    assert [name for name in programs_in(script) if name not in ("set", "fi", "cd", "if", "then", "exec")] == [
        "uv",
        "npm",
        "pnpm",
        "make",
    ]


@pytest.mark.parametrize(
    "script",
    [b";a=" * 500_000, b"# hivemesh: lock a" + b" " * 1_500_000 + b"b", b"a=b " * 400_000],
    ids=["commands", "locks", "variables"],
)
def test_a_script_is_read_in_linear_time(script: bytes):
    """The node reads it in its event loop. At this size, quadratic work would take hours."""
    assert programs_in(script) == []
    assert lock_files(script) in ([], [b"a", b"b"])


async def test_a_program_of_the_script_that_the_sandbox_hides_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    write(tmp_path, {"tools/bin/tool": "#!/bin/sh\n"})
    (tmp_path / "tools/bin/tool").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path / "tools/bin"), prepend=":")
    sandbox = await real_sandbox(tmp_path)
    async with pair(tmp_path) as p:
        p.mini.sandbox = sandbox
        await p.works.refresh_sandbox()
        write(p.shop, {".hivemesh/setup": "#!/bin/sh\ntool sync\n"})
        begun = await p.asks.start(RunRequest(p.mini.node, ["true"], cwd=p.shop, yes=True, setup_yes=True))
        over = await p.asks.wait_final(begun.task.key)
        assert (over.reason, "tasks.sandbox_read" in over.detail) == ("setup", True), over.detail


@pytest.mark.parametrize(
    ("written", "is_named"), [("_version.py", True), (".venv/package.py", False), (".husky/_/h", False)]
)
def test_an_install_records_the_files_for_which_it_may_be_repeated(tmp_path: Path, written: str, is_named: bool):
    (tree := tmp_path / "tree").mkdir()
    install = Install("pip", "", f"mkdir -p .venv .husky/_; touch -t 203701010000 {written}")
    words = setup_command([".venv"], str(tmp_path), 1 << 20, [install], outcomes=str(tmp_path / "outcomes"))
    env = {"PATH": "/usr/bin:/bin", "TMPDIR": str(tmp_path)}
    subprocess.run(words, cwd=tree, env=env, check=True)
    outcomes = parse_outcomes_untrusted((tmp_path / "outcomes").read_bytes())
    assert outcomes == {"pip/": InstallOutcome(written=frozenset([written] if is_named else []))}
    assert (tmp_path / "files/again").exists() == is_named
