"""System calls that conda-forge's and uv's builds of Python lack."""

from __future__ import annotations

import os
import re
import select
import subprocess
import sys

import pytest

from node.base.system.optional_calls import memory_file, open_pidfd, spawn_detached
from tests.support.fakes.commands import ROOT
from tests.support.fakes.lean_python import LACKING


@pytest.fixture(params=["as built", "without the names"])
def _build(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "as built":
        return
    real = os.posix_spawn

    def posix_spawn(*arguments, setsid=False, **options):
        if setsid:
            raise NotImplementedError("posix_spawn: setsid unavailable on this platform")
        return real(*arguments, **options)

    monkeypatch.delattr(os, "memfd_create", raising=False)
    monkeypatch.delattr(os, "pidfd_open", raising=False)
    monkeypatch.setattr(os, "posix_spawn", posix_spawn)


@pytest.mark.usefixtures("_build")
def test_a_memory_file_holds_its_content_on_no_disk_and_is_not_inherited():
    with os.fdopen(memory_file(b"x" * 300_000), "rb") as file:
        assert file.read() == b"x" * 300_000
        assert os.readlink(f"/proc/self/fd/{file.fileno()}").startswith("/memfd:")
        assert not os.get_inheritable(file.fileno())


@pytest.mark.usefixtures("_build")
def test_a_pidfd_becomes_readable_at_the_end_of_its_process():
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child, os.fdopen(open_pidfd(child.pid), "rb") as pidfd:
        assert select.select([pidfd], [], [], 0)[0] == []
        child.stdin.close()
        assert select.select([pidfd], [], [], 60)[0] == [pidfd]
    with pytest.raises(ProcessLookupError):
        open_pidfd(child.pid)


@pytest.mark.usefixtures("_build")
def test_a_detached_program_leads_its_session():
    code = (
        "import os; from node.base.system.optional_calls import lead_session; lead_session(); "
        "os._exit(os.getsid(0) != os.getpid())"
    )
    pid = spawn_detached([sys.executable, "-c", code], {"PYTHONPATH": str(ROOT)}, [])
    assert os.waitpid(pid, 0)[1] == 0


def test_no_module_uses_an_optional_name_without_asking_for_it():
    uses = re.compile(
        "|".join(rf"\b_?{module}(?:\.| import .*\b)(?P<{module}>{names})\b" for module, names in LACKING.items())
    )
    for path in (path for package in ("mesh", "node", "hive", "query") for path in (ROOT / package).rglob("*.py")):
        text = path.read_text()
        for use in uses.finditer(text):
            assert f'hasattr({use.lastgroup}, "{use[use.lastgroup]}")' in text, f"{path}: {use[0]}"
        assert "os.posix_spawn" not in text or path.name == "optional_calls.py", path
