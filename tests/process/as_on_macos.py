"""A copy of the checkout that behaves on Linux as it would on macOS, as far as
``tests/support/fakes/apple_rules.py`` knows the difference.

In the copy the platform is ``darwin``, and ``/proc`` and ``/sys`` are absent. It is a copy because the rules must also
hold in executors, hooks and the demo's nodes, which ignore ``PYTHONPATH``.

``python -m tests.process.as_on_macos FOLDER`` makes such a copy with the tests, in which pytest can then be run.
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
    "node/base/system/process_table.py": ("import psutil", f"psutil = {_RULES}.import_psutil()"),
    "node/tasks/executor/process_tree.py": ("19 if LINUX else 17", "19"),
    "mesh/discovery/interfaces.py": ("ctypes.CDLL(None)", "__import__('node').apple_rules.Libc()"),
    "mesh/base/db.py": ("_type_in(buffer.raw, sys.platform)", "'apfs'"),
}
"""Places that ask the kernel in a way that Linux cannot answer."""
_APPENDED = {
    "node/__init__.py": "import node.apple_rules\nnode.apple_rules.apply()\n",
    "node/base/system/darwin.py": f"_libc = {_RULES}.Libc\n",
    "node/app.py": f"trio.lowlevel.wait_readable = {_RULES}.as_kqueue(trio.lowlevel.wait_readable)\n",
}


def _as_on_darwin(name: str, text: str) -> str:
    text = re.sub(r"\bsys\.platform\b", "str('darwin')", text)
    if "node/hooks/gate/" in name:  # The gate judges such paths in commands, and opens none.
        return text
    return re.sub(r"""(["'])/(proc|sys)\b""", r"\1/no\2", text)


def make_copy(target: Path) -> tuple[str, ...]:
    """Write the copy, and return its ``hivemesh``. Unchanged modules keep their byte code."""
    for package in ("mesh", "node", "hive", "query"):
        shutil.copytree(ROOT / package, target / package, ignore=shutil.ignore_patterns("*.pyc.*"))
    for file in target.rglob("*.py"):
        name, text = file.relative_to(target).as_posix(), file.read_text()
        old, new = _REPLACED.get(name, ("", ""))
        assert old in text, name
        changed = _as_on_darwin(name, text.replace(old, new)) + _APPENDED.get(name, "")
        if changed != text:
            file.write_text(changed)
    shutil.copy(ROOT / "tests/support/fakes/apple_rules.py", target / "node")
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


def copy_with_tests(target: Path) -> None:
    """Write the copy, and add the rest of the checkout with tests that take the system for macOS too."""
    make_copy(target)
    left_out = shutil.ignore_patterns(".venv", ".*_cache", "build")
    present = {path.name for path in target.iterdir()}

    def ignore(folder: str, names: list[str]) -> set[str]:
        return left_out(folder, names) | present if Path(folder) == ROOT else set()

    shutil.copytree(ROOT, target, symlinks=True, ignore=ignore, dirs_exist_ok=True)
    for file in (target / "tests").rglob("*.py"):
        text = file.read_text()
        changed = _as_on_darwin(file.as_posix(), text)
        if changed != text and file.name not in ("apple_rules.py", "as_on_macos.py"):
            file.write_text(changed)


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


if __name__ == "__main__":
    copy_with_tests(Path(sys.argv[1]))
