"""Scenes of guides/machines.md."""

from __future__ import annotations

import shutil

from tests.manual.reader import Reader
from tests.manual.scenes import TYPE_BACK, alone, paste, scene
from tests.process.ssh_host import SshHost


@scene("guides/machines.md", not_run={"--role relay": "needs NATs and a server; tests/lan/test_ssh_servers.py runs it"})
def machines(read: Reader) -> None:
    laptop, mini = alone(read), read.machines["mini"]
    read.run("join", keys=paste(read.run("invite")))
    read.run("up -d")
    mini.wait_linked(laptop)
    read.run("root export", keys=TYPE_BACK)


@scene("guides/machines.md", "Add a machine over ssh", needs=("sshd", "ssh"))
def over_ssh(read: Reader) -> None:
    laptop = alone(read)
    host = SshHost(laptop, laptop.user.parent / "ssh")
    host.server.append("PermitRootLogin yes")
    host.write()
    # The page's user has no account here; of two names, ssh takes the first.
    host.client_program(f'exec {shutil.which("ssh")} -F {host.folder}/config -l root "$@"')
    (laptop.programs / "ssh").symlink_to(host.folder / "client/ssh")
    host.program("systemctl", "#!/bin/sh\nexit 1\n")
