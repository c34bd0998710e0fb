"""The machines that use one plugin, because they share the user's home folder, as over NFS.

Each machine has its own file in the plugin, with the paths of its home and its installation, and writes no other's.
Once these differ, the hooks start a script that picks the file whose paths exist on the machine at hand. A node's home
is on a local disk, so this needs no host name, which may change.
"""

from __future__ import annotations

import hashlib
import os
import re
import shlex
from pathlib import Path
from typing import NamedTuple

from node.base.home.paths import Home
from node.base.system.files import read_plain
from node.hooks.command import hook_argv, own_command
from node.hooks.mcp.command import server_argv

MACHINES_FOLDER = "machines"
MACHINES_MAX = 200
"""Machines that use one plugin; a further one is refused."""
SESSIONS_FOLDER = "hivemesh-sessions"
"""Folder in the agent's own in which these machines note where each session runs."""
DISPATCH_FILE = "this-machine"
DISPATCH = f"""\
# Several machines share this folder. Starts HiveMesh for the one whose home is here.
for machine in "${{0%/*}}"/{MACHINES_FOLDER}/*.sh; do
  [ -r "$machine" ] && . "$machine" || continue
  # On this machine another user could have made a folder at that path.
  [ -O "$home" ] && [ -O "$home/plugins.json" ] && [ -x "$python" ] && [ -r "$hook" ] || continue
  case $1 in
    hook) exec "$python" -I -S "$hook" "$2" --agent "$3" --home "$home" ;;
    probe) exec "$python" -I -S -c 0 ;;
    tools) exec "$python" -I -S "$tools" "$home" ;;
    command) shift; eval "exec $command \\"\\$@\\"" ;;
  esac
done
echo "HiveMesh is not set up on this machine; to fix: hivemesh init" >&2
exit 1
"""


class Machine(NamedTuple):
    """The file of one machine.

    Attributes:
        host: Its host name when it wrote the file.
        command: Shell words that start ``hivemesh`` for its home.
        since_ms: Time of its first installation.
        inodes: Those of the agent's folder and of the one above; they tell a shared folder from a copy.
    """

    host: str
    home: str
    python: str
    hook: str
    tools: str
    command: str
    since_ms: int
    inodes: tuple[int, ...]

    @property
    def target(self) -> tuple[str, str, str]:
        """The paths that its hook needs."""
        return self.python, self.hook, self.home

    def encode(self) -> bytes:
        """Write the file, as variables of the shell."""
        fields = self._asdict() | {"inodes": " ".join(map(str, self.inodes))}
        return os.fsencode("".join(f"{name}={shlex.quote(str(value))}\n" for name, value in fields.items()))


def host_name() -> str:
    """Return this machine's host name, as it can stand in a file's name."""
    return re.sub(r"[^A-Za-z0-9-]", "-", os.uname().nodename.partition(".")[0])[:63]


def new_name(home: Home) -> str:
    """Choose the name of this machine's file."""
    return f"{host_name()}-{hashlib.sha256(os.fsencode(home.data_dir)).hexdigest()[:8]}"


def inodes_of(folder: Path) -> tuple[int, ...]:
    """Return the inodes of a folder and of its parent; empty if it does not exist."""
    try:
        return folder.stat().st_ino, folder.parent.stat().st_ino
    except OSError:
        return ()


def this_machine(home: Home, folder: Path, since_ms: int) -> Machine:
    """Describe this installation and home, for the plugin in an agent's folder."""
    python, _, _, hook, *_ = hook_argv(home, "", "")
    tools = server_argv(home)[-2]
    return Machine(host_name(), home.data_dir, python, hook, tools, own_command(home), since_ms, inodes_of(folder))


def read_machines(root: Path) -> dict[str, Machine]:
    """Read a plugin's machines by name. A damaged file counts as missing, which its own machine reports."""
    found = {}
    for path in sorted(root.glob(f"{MACHINES_FOLDER}/*.sh")):
        try:
            words = shlex.split(os.fsdecode(read_plain(path, 1 << 16) or b"").replace("\0", ""))
            fields = dict(word.split("=", 1) for word in words)
            host, home, python, hook, tools, command, since_ms, inodes = (fields[name] for name in Machine._fields)
            numbers = tuple(map(int, inodes.split()))
            found[path.stem] = Machine(host, home, python, hook, tools, command, int(since_ms), numbers)
        except (KeyError, ValueError):
            continue
    return found
