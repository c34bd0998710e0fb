"""The command that lets the node sign works for a key that only the person's own ssh agent has."""

from __future__ import annotations

import subprocess
from pathlib import Path

from node.jobs.delivery.branches import with_ssh_key


def test_a_key_without_a_file_signs_through_the_persons_agent_and_only_during_the_command(tmp_path: Path) -> None:
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / "key"], check=True)
    setting = f"key::{(tmp_path / 'key.pub').read_text().strip()}"
    socket = tmp_path / "s"
    sign = f"SSH_AUTH_SOCK={socket} ssh-keygen -q -Y sign -n git -f key.pub key.pub"
    line = with_ssh_key(tmp_path / setting, socket, sign)
    script = f"ssh-add -q key && rm key && {line}"
    subprocess.run(["ssh-agent", "-a", tmp_path / "a", "sh", "-c", script], cwd=tmp_path, check=True)
    assert "SSH SIGNATURE" in (tmp_path / "key.pub.sig").read_text()
    assert not socket.is_symlink()
