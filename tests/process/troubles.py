"""Machines for the tests of ``doctor``: a trouble is found by its key, and mended by a command that its row names."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from mesh.base.errors import MeshError
from node.base.config.settings import load_settings
from node.base.home.lock import lock_holder, make_home
from node.base.home.paths import find_home
from node.base.operations.caller import agents_behind_me, open_guard
from node.cli.client import call
from tests.process.nodes import PROGRAM, Network, Node, open_network, until
from tests.support.fakes.ports import free_port

Row = dict[str, Any]
SYSTEM_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"


@contextmanager
def open_clinic(folder: Path) -> Iterator[Network]:
    """Make a network whose nodes may also be started by ``up -d``; they are ended by the process ids in their locks."""
    with open_network(folder) as network:
        try:
            yield network
        finally:
            for node in network.nodes:
                if pid := pid_of(node):
                    with suppress(ProcessLookupError):
                        os.kill(pid, signal.SIGKILL)
                    until("the node has ended", lambda node=node: not pid_of(node))


def patient(network: Network, name: str = "mini", *, listen: str = "", discovery: bool = False) -> Node:
    """Make a machine without agents whose settings are all in its file; ``bin`` in its user's folder is first on its
    PATH.
    """
    node = network.node(name)
    make_home(home := find_home(str(node.home), {}))
    if behind := agents_behind_me():  # An agent runs these tests; `up` would record it as the home's maker.
        open_guard(home, behind, fresh=True)
    listen = listen or f"127.0.0.1:{free_port()}"
    settings = f'name = "{name}"\nlisten = ["{listen}"]\ndiscovery = {str(discovery).lower()}\nruns = "mine"\n'
    home.config_file.write_text(settings)
    (node.user / "bin").mkdir()
    kept = ("HOME", "PYTHONPATH", "HIVEMESH_MODEL_PORTS", "LANG", "TMPDIR", "CLAUDECODE")
    node.environ = {key: value for key, value in node.environ.items() if key in kept or key.startswith("GIT_")} | {
        "PATH": f"{node.user}/bin:{SYSTEM_PATH}"
    }
    return node


def start(*nodes: Node) -> None:
    """Start nodes in the background, all at once."""
    for node, begun in [(node, node.begin("up", "-d")) for node in nodes]:
        node.finish(begun, timeout_s=120)


def up(*nodes: Node) -> None:
    """Start nodes in the foreground at the addresses of their settings, which is cheaper than :func:`start`."""
    for node in nodes:
        node.up(listen=str(load_settings(find_home(str(node.home), {}), {}).listen[0]))


@contextmanager
def impatient(node: Node, module: str, **limits_s: float) -> Iterator[None]:
    """Shorten time limits of a module in the processes that a machine starts meanwhile."""
    code = (
        f"import sys, {module} as module; from node.cli.entry import main; "
        f"assert {set(limits_s)} <= set(vars(module)); vars(module).update({limits_s}); sys.exit(main())"
    )
    usual, node.program = node.program, (sys.executable, "-c", code)
    try:
        yield
    finally:
        node.program = usual


def pid_of(node: Node) -> int | None:
    return lock_holder(find_home(str(node.home), {}))


def program(node: Node, name: str, script: str) -> Path:
    """Put a shell script on a machine's PATH."""
    path = node.user / "bin" / name
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)
    return path


def without(node: Node, *names: str) -> None:
    """Leave a machine a PATH that has all programs of the system but some."""
    (folder := node.user / "system").mkdir()
    for name in {name for place in SYSTEM_PATH.split(":") for name in os.listdir(place)}.difference(names):
        if found := shutil.which(name, path=SYSTEM_PATH):
            (folder / name).symlink_to(found)
    node.environ["PATH"] = f"{node.user}/bin:{folder}"


def rows(node: Node) -> list[Row]:
    """Run ``doctor``; its exit code says whether a check fails."""
    ran = node.run("--json", "doctor", code=None, timeout_s=300)
    found = json.loads(ran.out)
    assert (ran.code, ran.err) == (int(any(row["state"] == "fail" for row in found)), ""), ran
    return [row | {key: row[key].replace(f" --home {node.home}", "") for key in ("found", "mend")} for row in found]


def rows_of_node(node: Node) -> list[Row]:
    """The checks of the node alone, without a process for each look."""
    time.sleep(1)  # Each look runs every check and makes a sandbox, which would keep a core busy.
    with suppress(MeshError):
        return call(find_home(str(node.home), {}), "doctor")
    return []


def _find(found: list[Row], trouble: str, words: tuple[str, ...]) -> Row | None:
    return next(
        (
            row
            for row in found
            if row["trouble"] == trouble and row["mend"] and all(word in row["found"] for word in words)
        ),
        None,
    )


def named(node: Node, trouble: str, *words: str) -> Row:
    """The row of ``doctor`` that names a trouble, with some words and with advice."""
    found = rows(node)
    row = _find(found, trouble, words)
    assert row is not None, [row for row in found if row["state"] != "ok"]
    return row


def soon_named(node: Node, trouble: str, *words: str) -> Row:
    """As :func:`named`, for a trouble that the node needs some time to notice."""
    try:
        return until(
            f"{node.name} names {trouble} {words}",
            lambda: _find(rows_of_node(node), trouble, words) and _find(rows(node), trouble, words),
            120,
        )
    except AssertionError as late:
        late.add_note(f"it names: {[row for row in rows_of_node(node) if row['state'] != 'ok']}")
        raise


def gone(node: Node, *troubles: str) -> None:
    """Assert that ``doctor`` names none of these troubles, and that no check fails."""
    assert [row for row in rows(node) if row["trouble"] in troubles or row["state"] == "fail"] == []


def soon_gone(node: Node, *troubles: str) -> None:
    until(
        f"{troubles} are gone on {node.name}",
        lambda: (found := rows_of_node(node)) and not any(row["trouble"] in troubles for row in found),
        150,
    )
    gone(node, *troubles)


def follow(row: Row, command: str, node: Node, **values: object) -> None:
    """Run a command that stands in a row's advice, in a shell of a machine; values replace the words in capitals."""
    assert command in row["mend"], row
    for word, value in values.items():
        command = command.replace(word, str(value))
    parts = command.split(" && ")
    is_plain = all(re.fullmatch(r"hivemesh [\w ./:-]+", part) for part in parts)
    if is_plain and node.program == PROGRAM:  # These can be forked.
        for part in parts:
            node.run(*part.split()[1:], timeout_s=300)
        return
    script = (
        f'hivemesh() {{ {shlex.join([*node.program, "--home", str(node.home)])} "$@"; }}; sudo() {{ "$@"; }}; {command}'
    )
    done = subprocess.run(
        [*node.prefix, "/bin/sh", "-c", script],
        env=node.environ,
        cwd=node.user,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    assert done.returncode == 0, (command, done.stdout, done.stderr)
