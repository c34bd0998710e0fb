"""Which processes count as being in a sandbox."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from node.base.system.process_terminal import is_confined
from tests.support.fakes.agents import needs

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux shows the sandbox of a process")


def is_confined_under(*wrapper: str) -> bool:
    with subprocess.Popen([*wrapper, "cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as child:
        child.stdin.write(b"runs\n")
        assert child.stdout.readline() == b"runs\n"
        return is_confined(child.pid)


@needs("setpriv")
def test_a_process_that_has_given_up_new_privileges_is_confined():
    is_confined_too = "NoNewPrivs:\t1" in Path("/proc/self/status").read_text()
    assert not is_confined_under()
    assert is_confined_under("setpriv", "--no-new-privs") != is_confined_too


@needs("unshare")
def test_a_process_in_another_user_namespace_is_confined():
    if subprocess.run(["unshare", "--user", "true"], capture_output=True, check=False).returncode:
        pytest.skip("no user namespaces here")
    assert is_confined_under("unshare", "--user")


def test_a_process_that_cannot_be_looked_at_counts_as_confined():
    with subprocess.Popen(["true"]) as ended:
        ended.wait()
    assert is_confined(ended.pid)
