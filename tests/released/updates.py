"""Two machines for tests of ``update``: ``laptop`` runs the checkout, ``mini`` an installation. Other versions are the
checkout with changed files.
"""

from __future__ import annotations

import functools
import io
import os
import zipfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from mesh.base.errors import MeshError
from node import VERSION
from node.base.home.lock import lock_holder
from node.base.home.paths import find_home
from node.base.system.build import build_of
from node.base.system.wheel import Wheel, build_wheel, record_row
from node.cli.client import call
from tests.process.nodes import Network, Node, open_network, until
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


BRIEF: Edits = {"node/machines/update/trial.py": replacing("STEADY_S = 2.0", "STEADY_S = 0.0")}
"""Ends this version's trial of another one as soon as that has linked."""


POINTS = {
    "staged": ("receiver.py", "            await trio.to_thread.run_sync(write_plan,", "failed"),
    "planned": ("receiver.py", "            ask_restart(self.home, lock)", "taken_back"),
    "copying": ("databases.py", "    sync(folder.parent)", "taken_back"),
    "linked": ("trial.py", '            return ""', "taken_back"),
    "tried": ("trial.py", "        if not failure:", "taken_back"),
    "restoring": ("databases.py", "            restored.append(", "taken_back"),
    "restored": ("trial.py", "        installation.plan_file.unlink()", "taken_back"),
    "decided": ("swap.py", "    if not mark.exists()", "updated"),
    "no-packages": ("swap.py", "    new.rename(present)", "updated"),
    "old-launcher": ("swap.py", "    if (launcher :=", "updated"),
    "no-metadata": ("swap.py", "        about.rename(", "updated"),
    "swapped": ("swap.py", "    shutil.rmtree(work,", "updated"),
}


def mortal(*, is_brief: bool = True) -> list[Edits]:
    """Have a version kill its process at each point for which the user's folder has a file, once. It cannot exchange
    folders in one step.
    """
    edits: list[Edits] = [
        {
            "node/machines/update/swap.py": lambda text: text.replace(
                'hasattr(libc, "rename', 'hasattr(libc, "no_rename'
            )
        },
        BRIEF if is_brief else {},
    ]
    for point, (path, line, _) in POINTS.items():
        kill = (
            f"import os as _os; _os.path.exists(_at := _os.path.expanduser('~/{point}')) and (_os.unlink(_at), "
            "_os.kill(_os.getpid(), 9))"
        )
        edits.append(
            {f"node/machines/update/{path}": replacing(f"\n{line}", f"\n{line[: -len(line.lstrip())]}{kill}\n{line}")}
        )
    return edits


@functools.cache
def _checkout() -> tuple[bytes, list[str]]:
    """Return the checkout's wheel, and the rows of its list of files."""
    content = build_wheel().content
    with zipfile.ZipFile(io.BytesIO(content)) as archive:
        return content, archive.read(f"hivemesh-{VERSION}.dist-info/RECORD").decode().splitlines(keepends=True)


def variant(version: str = VERSION, *edits: Edits, requires: str = "") -> Wheel:
    """Make the wheel of another version; ``edits`` change files, by their paths in the repository."""
    content, rows = _checkout()
    old, new = (f"hivemesh-{one}.dist-info/" for one in (VERSION, version))
    packed = io.BytesIO(content)
    with zipfile.ZipFile(packed, "a") as archive:
        files = {name: archive.read(name).decode() for name in archive.namelist() if name.startswith(old)}
        for changes in ({"node/__init__.py": replacing(VERSION, version)}, *edits):
            for path, edit in changes.items():
                name = f"hivemesh/packages/{path}"
                files[name] = edit(files[name] if name in files else archive.read(name).decode())
        files[f"{old}METADATA"] = files[f"{old}METADATA"].replace(f"Version: {VERSION}\n", f"Version: {version}\n")
        files[f"{old}METADATA"] += f"Requires-Dist: {requires}\n" * bool(requires)

        # Packing all files again would take a second, so the changed ones are only unlisted and appended.
        rows = [row for row in rows if row.partition(",")[0] not in files]
        for name in files:
            archive.filelist.remove(archive.NameToInfo.pop(name))
        del files[f"{old}RECORD"]
        files = {name.replace(old, new): text for name, text in files.items()}
        rows += [record_row(name, text.encode()) for name, text in files.items()]
        files[f"{new}RECORD"] = "".join([*rows, f"{new}RECORD,,\n"])
        for name, text in files.items():
            archive.writestr(zipfile.ZipInfo(name), text)
    return Wheel(f"hivemesh-{version}-py3-none-any.whl", packed.getvalue(), build_of(rows))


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
        wheel = saved(variant(VERSION, *edits) if edits else build_wheel(), folder)
        if install is None:
            installed = Installation(folder / "installed", wheel)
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
