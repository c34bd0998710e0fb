"""Two machines for tests of ``update``: ``laptop`` runs the checkout, ``mini`` an installation. Other versions are the
checkout with changed files.
"""

from __future__ import annotations

import compileall
import functools
import io
import os
import shutil
import zipfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from importlib.util import cache_from_source
from pathlib import Path
from typing import Any

from mesh.base.errors import MeshError
from node import VERSION
from node.base.home.lock import lock_holder
from node.base.home.paths import find_home
from node.base.system.build import FOLDERS
from node.base.system.wheel import Wheel, build_wheel, pack_wheel
from node.cli.client import call
from tests.process.nodes import ROOT, Network, Node, open_network, until
from tests.released.installation import Installation

Edits = Mapping[str, Callable[[str], str]]
WAIT_S = 900.0
MIGRATING: Edits = {
    name: lambda text: text + '\nSCHEMA = (*SCHEMA, "CREATE TABLE later (x)")\n'
    for name in ("mesh/replica/store.py", "node/tasks/state/store.py")
}


def at_start(line: str) -> Edits:
    """Have a version run a line once its databases are open and migrated."""
    return {"node/machines/update/feature.py": replacing("    if IS_TRIAL:\n", f"    {line}\n    if IS_TRIAL:\n")}


def replacing(old: str, new: str) -> Callable[[str], str]:
    def edit(text: str) -> str:
        assert old in text
        return text.replace(old, new, 1)

    return edit


@functools.cache
def _files() -> dict[str, bytes]:
    with zipfile.ZipFile(io.BytesIO(build_wheel().content)) as archive:
        return {name: archive.read(name) for name in archive.namelist() if not name.endswith("/RECORD")}


def variant(version: str = VERSION, *edits: Edits, requires: str = "") -> Wheel:
    """Make the wheel of another version; ``edits`` change files, by their paths in the repository."""
    files = {name.replace(f"-{VERSION}.", f"-{version}."): content for name, content in _files().items()}
    for path, edit in [
        ("node/__init__.py", replacing(VERSION, version)),
        *(pair for one in edits for pair in one.items()),
    ]:
        files[f"hivemesh/packages/{path}"] = edit(files[f"hivemesh/packages/{path}"].decode()).encode()
    about = f"hivemesh-{version}.dist-info/METADATA"
    files[about] = (
        files[about].replace(f"Version: {VERSION}\n".encode(), f"Version: {version}\n".encode())
        + (f"Requires-Dist: {requires}\n" * bool(requires)).encode()
    )
    return pack_wheel(version, files)


def _borrow_byte_code(packages: Path) -> None:
    """Give unchanged modules the checkout's byte code, which saves compiling them."""
    for folder in FOLDERS:  # Else each offer compiles the modules that no test has imported yet.
        compileall.compile_dir(ROOT / folder, quiet=2)
    for new in packages.rglob("*.py"):
        old = ROOT / new.relative_to(packages)
        with suppress(FileNotFoundError):
            if old.read_bytes() == new.read_bytes():
                (new.parent / "__pycache__").mkdir(exist_ok=True)
                shutil.copyfile(cache_from_source(str(old)), cache_from_source(str(new)))
                shutil.copystat(old, new)


def saved(wheel: Wheel, folder: Path) -> Path:
    (folder / wheel.name).write_bytes(wheel.content)
    return folder / wheel.name


def status(node: Node) -> dict[str, Any]:
    """Ask over the socket; empty while the node does not answer."""
    with suppress(MeshError):
        return call(find_home(str(node.home), {}), "status", timeout_s=10)  # type: ignore[return-value]
    return {}


def pid_of(node: Node) -> int | None:
    return lock_holder(find_home(str(node.home), {}))


@dataclass
class Pair:
    """The two machines.

    Attributes:
        root: The folder ``hivemesh`` of mini's installation.
    """

    network: Network
    laptop: Node
    mini: Node
    root: Path

    def offer(self, wheel: Wheel, *, older: bool = False, to: str = "mini") -> dict[str, Any]:
        """Do what ``hivemesh machine update mini`` does on a laptop that has this version."""
        found: Any = call(
            find_home(str(self.laptop.home), {}),
            "update",
            {"nodes": [to], "older": older},
            timeout_s=WAIT_S,
            data=wheel.content,
        )
        return dict(found["machines"][0])

    def build(self) -> str:
        return str(until("mini answers", lambda: status(self.mini))["node"]["build"])

    def leftovers(self) -> list[str]:
        return [
            str(path)
            for path in (self.root / ".update", self.mini.home / "update/copies", *self.mini.home.glob("*.version-*"))
            if path.exists()
        ]


@contextmanager
def open_pair(
    folder: Path,
    *edits: Edits,
    install: Callable[[Node, Path], Path] | None = None,
    updates: str = "mine",
    role: str = "",
) -> Iterator[Pair]:
    """Start both in the foreground, and pair them; ``install`` gives mini its program from a wheel, and returns its
    site-packages.
    """
    with open_network(folder) as network:
        laptop, mini = network.node("laptop").up(wait=False), network.node("mini")
        wheel = saved(variant(VERSION, *edits), folder)
        if install is None:
            installed = Installation(folder / "installed", wheel, compiles=False)
            _borrow_byte_code(installed.packages / "hivemesh" / "packages")
            installed.given_to(mini)
        site = installed.packages if install is None else install(mini, wheel)
        mini.settings = f'updates = "{updates}"\n{mini.settings}'
        mini.up("--runs", "mine")
        laptop.facts = laptop.first_line()
        network.pair(laptop, mini, *(("--role", role) if role else ()))
        try:
            yield Pair(network, laptop, mini, site / "hivemesh")
        finally:
            (folder / "go").touch()  # Ends the task of a test that has failed.
            if (pid := pid_of(mini)) and mini.process is not None and pid != mini.process.pid:
                os.kill(pid, 15)
                until("mini's daemon has ended", lambda: pid_of(mini) is None)
            log = mini.home / "log/node.log"  # The versions that were made to crash have said so.
            log.write_text(
                "".join(line for line in log.read_text().splitlines(keepends=True) if "on purpose" not in line)
            )
