"""Real ssh between the hosts of a test's internet."""

from __future__ import annotations

import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.lan.internet import Host
from tests.process.nodes import until
from tests.process.ssh_host import SSHD


def write_program(path: Path, text: str) -> None:
    """Write a shell script."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)


class SshLogins:
    """The ssh of one host, whose key only an agent has, and the servers that accept it.

    Make it before the host's node starts. Only commands that are given ``agent`` know the agent, as with a service.
    """

    def __init__(self, client: Host) -> None:
        if SSHD is None:
            pytest.skip("sshd is not installed (Debian: openssh-server)")
        Path("/run/sshd").mkdir(mode=0o755, exist_ok=True)
        self.folder = folder = client.network.folder / "ssh"
        write_program(folder / "bin/ssh", f'exec {shutil.which("ssh")} -F {folder}/config "$@"')
        client.environ["PATH"] = f"{folder}/bin:{client.environ['PATH']}"
        client.environ.pop("SSH_AUTH_SOCK", None)
        for key in ("host", "user"):
            subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / key], check=True)
        (folder / "known_hosts").write_text(f"* {(folder / 'host.pub').read_text()}")
        (folder / "config").write_text(
            f"Host *\nIdentityFile none\nUserKnownHostsFile {folder}/known_hosts\nGlobalKnownHostsFile none\n"
            "KexAlgorithms curve25519-sha256\n"
        )
        agent = client.lab.start(client.name, "env", "TMPDIR=/tmp", "ssh-agent", "-D", "-s")
        assert agent.stdout is not None
        self.agent = {"SSH_AUTH_SOCK": agent.stdout.readline().partition(";")[0].partition("=")[2]}
        subprocess.run(["ssh-add", "-q", folder / "user"], env=client.environ | self.agent, check=True)

    def alias(self, name: str, *lines: str) -> None:
        """Add a host to the client's configuration."""
        config = self.folder / "config"
        config.write_text("\n".join([f"Host {name}", *lines, config.read_text()]))

    def serve(self, host: Host, *lines: str, port: int = 22, path: str = "/usr/bin:/bin") -> Path:
        """Start sshd on a host that has hivemesh in ``~/.local/bin``, and return its log."""
        write_program(host.user / ".local/bin/hivemesh", f'exec {shlex.join(host.program)} "$@"')
        config, log = (self.folder / f"{host.name}-{port}.{end}" for end in ("conf", "log"))
        environ = f"HOME={host.user} HIVEMESH_HOME={host.home} PATH={path} PYTHONPATH={host.environ['PYTHONPATH']}"
        config.write_text(
            "\n".join(lines) + f"\nPort {port}\nStrictModes no\nUsePAM no\nPermitUserRC no\nPidFile none\n"
            f"HostKey {self.folder}/host\nAuthorizedKeysFile {self.folder}/user.pub\nSetEnv {environ}\n"
        )
        host.lab.start(host.name, str(SSHD), "-D", "-f", str(config), "-E", str(log))
        until("sshd listens", lambda: log.exists() and "listening on 0.0.0.0" in log.read_text())
        return log
