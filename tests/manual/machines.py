"""The machines of the manual: hosts of a lab, so that each has its own name, address and ports, and reaches nothing
outside.
"""

from __future__ import annotations

import ctypes
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from node.base.home.paths import find_home
from node.cli.client import call
from tests.lan.lab import Lab, open_lab
from tests.once import made_once
from tests.process.nodes import ROOT, START_S, until
from tests.released.installation import Environment
from tests.support.fakes.agents import Agents
from tests.support.fakes.models import models
from tests.support.fakes.service_managers import ServiceManagers

HOSTS = {
    "laptop": ("ana", "192.168.1.20"),
    "mini": ("ana", "192.168.1.21"),
    "tower": ("ben", "192.168.1.22"),
    "studio": ("ana", "192.168.1.23"),
}
"""User and address of each machine."""
SHOP = {
    "README.md": """# Demo shop

## How prices are calculated

Prices are whole cents. Tax is added with `with_tax`, and the result is rounded half up.

## Running the tests

Run the tests with `python3 -m unittest`.
""",
    "prices.py": '''def with_tax(cents: int, percent: int) -> int:
    """Add tax to a price."""
    return (cents * (100 + percent) + 50) // 100
''',
    "login.py": "def is_valid(expires: int, now: int) -> bool:\n    return now < expires\n",
    "test_shop.py": """import unittest

from login import is_valid
from prices import with_tax


class Shop(unittest.TestCase):
    def test_tax(self):
        self.assertEqual(with_tax(100, 19), 119)

    def test_login(self):
        self.assertTrue(is_valid(expires=2, now=1))
""",
    ".gitignore": "__pycache__/\n.pytest_cache/\n",
}
"""Files of the repository ``~/src/shop``."""
_ENTER = (
    'hostname "$1" && mount --bind "$2/../hosts" /etc/hosts && mount --bind "$2/passwd" /etc/passwd && shift 2 && '
    'exec "$@"'
)


def _install_checkout(folder: Path) -> None:
    """Make a ``hivemesh`` that starts faster than the one of the tests' environment."""
    environment = Environment(folder)
    environment.create(ROOT)
    environment.write_program("hivemesh.__main__")


class Machine:
    """A host on which HiveMesh and the agents are installed, and nothing was run yet; its service manager and models
    are stand-ins.
    """

    def __init__(self, lab: Lab, name: str, folder: Path, stack: ExitStack) -> None:
        user, self.address = HOSTS[name]
        self.name, self.stack, self._namespace = name, stack, lab.namespace(name)
        self.user = folder / name / user
        self.shop = self.user / "src/shop"
        self.shop.mkdir(parents=True)
        (scratch := folder / name / "tmp").mkdir()
        lab.add_host(name)
        lab.plug(name, "lan", f"{self.address}/24", ipv6=False)
        with self.network():
            self.agents = Agents(self.user, stack.enter_context(models()), str(scratch))
        self.agents._trust_folder("claude", self.shop)
        self.agents._trust_folder("codex", self.shop)
        settings = self.user / ".claude/settings.json"
        login = {key: value for key, value in self.agents.environ.items() if key.startswith("ANTHROPIC_")}
        settings.write_text(
            json.dumps(
                json.loads(settings.read_text())
                | {"env": login, "permissions": {"defaultMode": "default", "disableAutoMode": "disable"}}
            )
        )
        self.programs = ServiceManagers(folder / name / "bin").folder
        self.environ = {
            key: value for key, value in self.agents.environ.items() if not key.endswith("_PROXY") and key not in login
        }
        installed = made_once("manual", _install_checkout)
        path = f"{self.programs}:{installed}/bin:{Path(sys.executable).parent}:{self.environ['PATH']}"
        self.environ |= {"PATH": path, "USER": user, "LOGNAME": user, "TERM": "xterm", "PAGER": "cat"}
        self.environ |= {
            "OPENAI_API_KEY": login["ANTHROPIC_API_KEY"],
            "OPENAI_BASE_URL": f"{login['ANTHROPIC_BASE_URL']}/v1",
        }
        self.prefix = lab.command(name, "unshare", "--uts", "sh", "-c", _ENTER, "sh", name, str(folder / name))
        (folder / name / "passwd").write_text(f"{user}:x:0:0::{self.user}:/bin/bash\n{Path('/etc/passwd').read_text()}")
        self.home = find_home(None, self.environ)
        (self.user / ".gitconfig").write_text(f"[user]\nname = {user.title()}\nemail = {user}@example.org\n")
        for file, text in SHOP.items():
            (self.shop / file).write_text(text)
        self.sh("git init -qb main && git add -A && git commit -qm 'Open the shop'")

    @contextmanager
    def network(self) -> Iterator[None]:
        """Let the sockets that are opened in the block be this machine's."""
        setns = ctypes.CDLL(None).setns
        with open("/proc/thread-self/ns/net") as here, open(f"/run/netns/{self._namespace}") as there:
            assert setns(there.fileno(), 0) == 0
            try:
                yield
            finally:
                assert setns(here.fileno(), 0) == 0

    def sh(self, script: str, stdin: str = "") -> str:
        """Run a step that the page takes for granted, in the shop and without a terminal."""
        words = [*self.prefix, "bash", "-ec", script]
        done = subprocess.run(
            words, env=self.environ, cwd=self.shop, input=stdin, capture_output=True, text=True, timeout=START_S
        )
        assert done.returncode == 0, f"{self.name}: {script}\n{done.stdout}{done.stderr}"
        return done.stdout.strip()

    def ask(self, verb: str, /, **args: object) -> Any:
        """Call an operation of the node."""
        return call(self.home, verb, args, timeout_s=START_S)

    def join(self, issuer: Machine) -> None:
        """Join another machine's mesh."""
        person = "--trust" if self.user.name == issuer.user.name else f"--for {self.user.name}"
        self.sh("hivemesh join -", stdin=issuer.sh(f"hivemesh invite {person}"))
        self.wait_linked(issuer)

    def wait_linked(self, other: Machine) -> None:
        """Wait until this machine and another one see each other."""
        for one, name in ((self, other.name), (other, self.name)):
            until(
                f"{one.name} sees {name}",
                lambda: any(
                    peer["name"] == name and peer["link"] and peer["state"] == "live" for peer in one.ask("peers")
                ),
            )


class Machines(dict[str, Machine]):
    """The machines by name; each is made when it is first used."""

    def __init__(self, lab: Lab, folder: Path, stack: ExitStack) -> None:
        self._parts = lab, folder, stack

    def __missing__(self, name: str) -> Machine:
        lab, folder, stack = self._parts
        self[name] = Machine(lab, name, folder, stack)
        return self[name]


@contextmanager
def open_machines() -> Iterator[Machines]:
    """Make the network; at its end all its processes are killed, and no node may have logged a traceback."""
    folder = Path(tempfile.mkdtemp(prefix="m"))  # Short, for the paths of sockets.
    names = "".join(f"{address} {name} {name}.example.org\n" for name, (_, address) in HOSTS.items())
    (folder / "hosts").write_text(f"127.0.0.1 localhost\n{names}")
    with ExitStack() as stack:
        stack.callback(shutil.rmtree, folder, ignore_errors=True)
        machines = Machines(stack.enter_context(open_lab()), folder, stack)
        yield machines
        for log in (one.home.log_file for one in machines.values()):
            assert not os.path.exists(log) or "Traceback" not in log.read_text(), log.read_text()
