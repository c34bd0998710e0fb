"""An installed ``hivemesh``: one name in site-packages, and it runs whatever the folder and the shell it starts in
hold.

The launcher (``node.__main__``) is met here as the wheel has it, in a virtual environment of its own.
"""

from __future__ import annotations

import os
import subprocess
import sys
import sysconfig
import venv
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from node.base.system.program import command_line
from tests.process.nodes import ROOT, Network, Node, open_network, repository
from tests.released.installation import _borrow_byte_code, build

CANARIES = ("node/__init__.py", "mesh/__init__.py", "hive/__init__.py", "query.py", "json.py", "socket.py", "trio.py")
PROGRAMS = ("git", "sh", "env", "bwrap", "nice", "cp", "cat", "python3", "gcc", "systemd-inhibit", "notify-send")
OLD_SCRIPT = """#!{python}
import re
import sys
from hivemesh.__main__ import main
if __name__ == "__main__":
    sys.argv[0] = re.sub(r"(-script\\.pyw|\\.exe)?$", "", sys.argv[0])
    sys.exit(main())
"""
"""The console script as pip before 25.0 writes it: it uses ``re`` after it loaded the launcher."""


def lay_canaries(folder: Path) -> None:
    """Put modules into a folder that end whoever loads them, an own ``re`` that lacks what the real one has, and
    programs that leave a file.
    """
    for name in CANARIES:
        path = folder / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(f"raise SystemExit('{name} of the current folder was loaded')\n")
    (folder / "re.py").write_text("")
    for name in PROGRAMS:
        (folder / name).write_text(f"#!/bin/sh\n: > '{folder}/{name}.ran'\nexit 1\n")
        (folder / name).chmod(0o755)


def installed_node(network: Network, name: str, program: Path, *, canaries: bool) -> Node:
    """Make a machine whose commands are the installed ones.

    With ``canaries`` they lie where its commands start, and its PYTHONPATH is the current folder.
    """
    node = network.node(name)
    node.program = (str(program),)
    del node.environ["PYTHONPATH"]
    if canaries:
        node.environ["PYTHONPATH"] = "."
        lay_canaries(node.user)
    return node


@contextmanager
def run_with_a_tree(folder: Path, program: Path, *, canaries: bool) -> Iterator[tuple[Node, Path]]:
    """Start two machines, one in the background, and run a command on the other; gives the first, and its
    repository.
    """
    path = {"PATH": f".::{os.environ['PATH']}"} if canaries else {}
    with open_network(folder) as network:
        laptop, mini = (installed_node(network, name, program, canaries=canaries) for name in ("laptop", "mini"))
        mini.environ |= path
        mini.up("--runs", "mine", wait=False)
        laptop.run("up", "-d", "--name", "laptop", "--listen", "127.0.0.1:0", "--no-discovery", "--api", "off", **path)
        try:
            assert "fingerprint" in mini.first_line()
            network.pair(laptop, mini)
            tree = repository(laptop)
            if canaries:
                lay_canaries(tree)
            (tree / "new.txt").write_text("two\n")
            assert laptop.run("run", "mini", "--", "cat", "a.txt", "new.txt", cwd=tree, **path).out == "one\ntwo\n"
            yield laptop, tree
        finally:
            laptop.run("down")


def packages_of(python: Path) -> Path:
    """Find the site-packages of a virtual environment."""
    return next(python.parents[1].glob("lib/python*/site-packages"))


@pytest.fixture(scope="module")
def program(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Install a wheel beside nothing but a path to what it depends on; gives the console script."""
    folder = tmp_path_factory.mktemp("installed")
    python = folder / "venv/bin/python"
    venv.create(folder / "venv")
    dependencies = {sysconfig.get_path("purelib"), sysconfig.get_path("platlib")}
    (packages_of(python) / "dependencies.pth").write_text("\n".join(dependencies))
    pip = (sys.executable, "-m", "pip", "--python", str(python), "install", "--quiet", "--no-index", "--no-deps")
    subprocess.run([*pip, "--no-compile", str(build(folder))], cwd=folder, check=True)
    _borrow_byte_code(packages_of(python) / "hivemesh/packages")
    return python.with_name("hivemesh")


def test_site_packages_gains_one_name(program: Path) -> None:
    names = {path.name.partition("-")[0] for path in packages_of(program).iterdir()}
    assert names == {"dependencies.pth", "hivemesh"}


def test_the_manual_is_installed(program: Path, tmp_path: Path) -> None:
    page = (ROOT / "docs/reference/commands.md").read_bytes()
    assert subprocess.check_output([program, "help", "commands"], cwd=tmp_path) == page


def test_the_page_is_installed_and_its_pictures_are_not(program: Path) -> None:
    installed = packages_of(program) / "hivemesh/packages"
    assert all((installed / path.relative_to(ROOT)).exists() for path in (ROOT / "node/web/page").rglob("*"))
    assert not (installed / "docs/pictures").exists()


@pytest.mark.parametrize("how", ["console script of an old pip", "python -m hivemesh", "processes it starts of itself"])
def test_every_way_to_start_it_ignores_the_current_folder(program: Path, tmp_path: Path, how: str) -> None:
    python = str(program.with_name("python"))
    script = tmp_path / "bin/hivemesh"
    script.parent.mkdir()
    script.write_text(OLD_SCRIPT.format(python=python))
    command = {"c": [python, str(script)], "p": [python, "-m", "hivemesh"]}.get(how[0], command_line())
    lay_canaries(tmp_path)
    for environ in ({}, {"PYTHONPATH": "."}):
        done = subprocess.run([*command, "--version"], cwd=tmp_path, env=environ, capture_output=True, text=True)
        assert (done.returncode, done.stderr) == (0, "")
        assert done.stdout.startswith("hivemesh ")
