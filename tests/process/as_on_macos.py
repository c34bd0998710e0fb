"""A copy of the checkout that behaves on Linux as it would on macOS, as far as ``tests/fakes/apple_rules.py`` knows the
difference.

In the copy the platform is ``darwin``, and ``/proc`` and ``/sys`` are absent. It is a copy because the rules must also
hold in executors, hooks and the demo's nodes, which ignore ``PYTHONPATH``.
"""

from __future__ import annotations

import re
import shutil
import sys
from pathlib import Path

from tests.process.nodes import ROOT, Network, Node

FILES_MAX = 256
"""Soft limit of open files that launchd gives every process."""
_RULES = "__import__('sys').modules['node.apple_rules']"
_REPLACED = {
    "node/base/operations/protocol.py": ("connection.getsockopt(0, ", f"{_RULES}.local_option(connection, "),
    "node/base/system/process_table.py": ("self._psutil.Process(pid).name()", f"{_RULES}.name_of(pid)"),
    "node/tasks/executor/process_tree.py": ("19 if LINUX else 17", "19"),
    "mesh/base/db.py": ("_type_in(buffer.raw, sys.platform)", "'apfs'"),
}
"""Places that ask the kernel in a way that Linux cannot answer."""
_APPENDED = {
    "node/__init__.py": "import node.apple_rules\nnode.apple_rules.apply()\n",
    "node/base/system/darwin.py": f"sysctl = {_RULES}.sysctl\n",
    "node/app.py": f"trio.lowlevel.wait_readable = {_RULES}.as_kqueue(trio.lowlevel.wait_readable)\n",
}


def make_copy(target: Path) -> tuple[str, ...]:
    """Write the copy, and return its ``hivemesh``. Unchanged modules keep their byte code."""
    for package in ("mesh", "node", "hive", "query"):
        shutil.copytree(ROOT / package, target / package, ignore=shutil.ignore_patterns("*.pyc.*"))
    for file in target.rglob("*.py"):
        name, text = file.relative_to(target).as_posix(), file.read_text()
        old, new = _REPLACED.get(name, ("", ""))
        assert old in text, name
        changed = re.sub(r"\bsys\.platform\b", "str('darwin')", text.replace(old, new)) + _APPENDED.get(name, "")
        if not name.startswith("node/hooks/gate/"):  # The gate judges such paths in commands, and opens none.
            changed = re.sub(r"""(["'])/(proc|sys)\b""", r"\1/no\2", changed)
        if changed != text:
            file.write_text(changed)
    shutil.copy(ROOT / "tests/fakes/apple_rules.py", target / "node")
    return (
        "/bin/sh",
        "-c",
        f'ulimit -Sn {FILES_MAX}; exec "$@"',
        "sh",
        sys.executable,
        "-E",
        "-P",
        str(target / "node/__main__.py"),
    )


class Mac(Node):
    """A machine that runs the copy, in the home that it has without ``--home``."""

    def __init__(self, network: Network, name: str, program: tuple[str, ...]) -> None:
        super().__init__(network, name)
        self.program = program
        self.home = self.user / ".local/share/hivemesh"
        self.home.parent.mkdir(parents=True)
        network.nodes.append(self)

    def words(self, *words: str) -> list[str]:
        return [*self.program, *words]
