"""A machine that is reached by ssh: a real sshd, which ssh starts itself for each connection, and a home of its own."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

from tests.process.nodes import Node

SSHD = shutil.which("sshd", path=f"{os.environ.get('PATH', '')}:/usr/sbin")
PYTHON = """#!/bin/sh
case "$*" in
  "-m venv "*) {python} -m venv --without-pip "$3" && echo {packages} >"$(echo "$3"/lib/python*/site-packages)/dependencies.pth" ;;
  *) exec {python} "$@" ;;
esac
"""  # noqa: E501
"""The machine's Python: its virtual environments have what hivemesh depends on, so that pip installs hivemesh alone."""


class SshHost:
    """A machine without hivemesh, which ``ssh mini`` reaches from another one."""

    def __init__(self, client: Node, folder: Path) -> None:
        if SSHD is None:
            pytest.skip("sshd is not installed (Debian: openssh-server)")
        if os.getuid() == 0:
            Path("/run/sshd").mkdir(mode=0o755, exist_ok=True)
        self.folder = folder
        self.home = folder / "home"
        self.programs = self.folder / "programs"
        self.command = self.home / ".local/bin/hivemesh"
        for folder in (self.home / ".config/hivemesh", self.programs, self.folder / "client"):
            folder.mkdir(parents=True)
        for key in ("host", "user"):
            subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.folder / key], check=True)
        self.settings = 'name = "mini"\nlisten = ["127.0.0.1:0"]\ndiscovery = false\n[tasks]\nsandbox = "off"\n'
        (self.home / ".config/hivemesh/config.toml").write_text(self.settings)
        (self.home / ".config/pip").mkdir()
        (self.home / ".config/pip/pip.conf").write_text("[install]\nno-compile = true\nno-index = true\n")
        self.python = PYTHON.format(python=sys.executable, packages=sysconfig.get_path("purelib"))
        self.program("python3", self.python)
        for version in range(11, 20):
            (self.programs / f"python3.{version}").symlink_to("python3")
        self.environ = {"HOME": str(self.home), "PATH": f"{self.programs}:/usr/bin:/bin"}
        self.server = [
            "StrictModes no",
            "UsePAM no",
            "PermitUserRC no",
            "PidFile none",
            f"HostKey {self.folder}/host",
            f"AuthorizedKeysFile {self.folder}/user.pub",
        ]
        host_key = (self.folder / "host.pub").read_text()
        (self.folder / "known_hosts").write_text(f"mini {host_key}")
        self.write()
        self.client_program(
            f'printf "%s\\n" "$*" >>{self.folder}/calls; exec {shutil.which("ssh")} -F {self.folder}/config "$@"'
        )
        client.environ["PATH"] = f"{self.folder}/client:{client.environ['PATH']}"

    def write(self, *server: str) -> None:
        """Write the configuration of sshd, with some lines more, and that of ssh."""
        environ = "SetEnv " + " ".join(f'"{name}={value}"' for name, value in self.environ.items())
        (self.folder / "sshd_config").write_text("\n".join([*server, *self.server, environ, ""]))
        (self.folder / "config").write_text(
            f"Host mini\n  ProxyCommand {SSHD} -i -f {self.folder}/sshd_config\n  IdentityFile {self.folder}/user\n"
            "  IdentitiesOnly yes\n"
            f"  UserKnownHostsFile {self.folder}/known_hosts\n  GlobalKnownHostsFile none\n"
        )

    def program(self, name: str, text: str) -> None:
        """Put a program on the machine's PATH."""
        (self.programs / name).write_text(text)
        (self.programs / name).chmod(0o755)

    def client_program(self, text: str) -> None:
        """Set what ``ssh`` is on the machine that connects."""
        script = self.folder / "client/ssh"
        script.write_text(f"#!/bin/sh\n{text}\n")
        script.chmod(0o755)

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Run the installed command as that machine's user."""
        return subprocess.run(
            [self.command, *words], env=self.environ, cwd=self.home, capture_output=True, text=True, timeout=60
        )

    def close(self) -> None:
        """Stop the machine's node."""
        if self.command.exists():
            self.run("down")
