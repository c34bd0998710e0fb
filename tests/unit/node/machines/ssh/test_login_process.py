"""How the node runs ``ssh`` when no person watches."""

from __future__ import annotations

import os
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from mesh.base.errors import Unreachable
from node.machines.ssh import login
from node.machines.ssh.login import run_login
from node.machines.ssh.routes import parse_target
from tests.support.fakes.trees import write


async def test_a_login_asks_nothing_and_uses_no_agent_of_another_user(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write(tmp_path, {"ssh": f'#!/bin/sh\necho "agent=$SSH_AUTH_SOCK; $SSH_ASKPASS_REQUIRE $*" >{tmp_path}/seen\n'})
    (tmp_path / "ssh").chmod(0o700)
    (tmp_path / "agent").touch()
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    monkeypatch.setattr(login, "os", SimpleNamespace(**vars(os) | {"getuid": lambda: os.getuid() + 1}))
    with pytest.raises(Unreachable), trio.fail_after(10):
        await run_login(
            parse_target("ssh://mini"), str(tmp_path / "agent"), tmp_path, task_status=trio.TASK_STATUS_IGNORED
        )
    seen = (tmp_path / "seen").read_text()
    assert seen.startswith("agent=; force ")
    assert "-oBatchMode=yes" in seen
