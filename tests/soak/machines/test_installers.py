"""Installations that pip, pipx or uv make with the package index, and their ``update``.

Needs pipx and uv. It downloads the dependencies.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from tests.process.cli.test_install import run_with_a_tree
from tests.process.nodes import ROOT, Node, open_network, until
from tests.process.ssh_host import SshHost
from tests.released.installation import build
from tests.released.updates import open_pair, status, variant


def write_index(folder: Path) -> None:
    """Make a folder with the wheels of ``only-new``, which needs ``only-below``."""
    folder.mkdir()
    for name, needs in (("only_new", "Requires-Dist: only-below\n"), ("only_below", "")):
        with zipfile.ZipFile(folder / f"{name}-1.0-py3-none-any.whl", "w") as archive:
            archive.writestr(f"{name}/__init__.py", "import only_below\n")
            archive.writestr(
                f"{name}-1.0.dist-info/METADATA", f"Metadata-Version: 2.1\nName: {name}\nVersion: 1.0\n{needs}"
            )
            archive.writestr(
                f"{name}-1.0.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
            )
            archive.writestr(f"{name}-1.0.dist-info/RECORD", "")


@pytest.mark.parametrize("tool", ["pip", "pipx", "uv"])
def test_each_installer_brings_new_dependencies_from_its_own_index_and_can_uninstall_afterwards(
    tmp_path: Path, tool: str
) -> None:
    """The first installation downloads the present dependencies, so it needs what pip needs."""
    if tool != "pip" and shutil.which(tool) is None:
        pytest.skip(f"needs {tool}")
    bin_dir, index, venv = tmp_path / "bin", tmp_path / "index", tmp_path / "tools" / "hivemesh"
    places = {
        "PIPX_HOME": tmp_path,
        "PIPX_BIN_DIR": bin_dir,
        "PIPX_MAN_DIR": tmp_path,
        "UV_TOOL_DIR": venv.parent,
        "UV_TOOL_BIN_DIR": bin_dir,
    }
    environ = os.environ | {name: str(place) for name, place in places.items()} | {"PIPX_DEFAULT_BACKEND": "pip"}
    venv = tmp_path / "venvs" / "hivemesh" if tool == "pipx" else venv
    start = {"pip": [str(venv / "bin" / "pip")], "pipx": ["pipx"], "uv": ["uv", "tool"]}[tool]

    def install(mini: Node, wheel: Path) -> Path:
        if tool == "pip":
            subprocess.run([sys.executable, "-m", "venv", str(venv)], check=True)
        subprocess.run(
            [*start, "install", *(["--python", sys._base_executable] * (tool != "pip")), str(wheel)],
            env=environ,
            check=True,
            capture_output=True,
        )
        mini.program = (str((venv / "bin" if tool == "pip" else bin_dir) / "hivemesh"),)
        mini.environ = {
            name: value for name, value in mini.environ.items() if not name.startswith(("PIP_", "UV_", "PYTHONPATH"))
        }
        mini.environ |= {
            "PIP_CONFIG_FILE": os.devnull,
            "PIP_NO_INDEX": "1",
            "PIP_FIND_LINKS": str(index),
            "UV_OFFLINE": "1",
            "UV_FIND_LINKS": str(index),
        }
        return next(venv.glob("lib/*/site-packages"))

    write_index(index)
    needing = {"node/app.py": lambda text: text + "import only_new\n"}
    with open_pair(tmp_path, install=install) as pair:
        site, boot = pair.root.parent, status(pair.mini)["node"]["boot"]
        others = {path.name for path in site.iterdir() if not path.name.startswith("hivemesh")}
        failed = pair.offer(variant("7.0.0", requires="not-there"))
        assert (failed["state"], "not-there" in failed["reason"]) == ("failed", True), failed
        assert (status(pair.mini)["node"]["boot"], pair.leftovers()) == (boot, [])
        assert pair.offer(variant("7.0.0", needing, requires="only-new>=1"))["state"] == "updated"
        shutil.rmtree(index)
        assert pair.offer(variant("7.1.0", needing, requires="only-new>=1"))["state"] == "updated"
        assert pair.mini.run("--version").out == "hivemesh 7.1.0\n"
        assert {path.name for path in site.iterdir()} == {*others, "hivemesh", "hivemesh-7.1.0.dist-info"}
        assert "file://" in (site / "hivemesh-7.1.0.dist-info/direct_url.json").read_text()
    subprocess.run(
        [*start, "uninstall", *(["--yes"] * (tool == "pip")), "hivemesh"], env=environ, check=True, capture_output=True
    )
    assert not list(site.glob("hivemesh*"))
    assert not os.path.lexists(pair.mini.program[0])


INSTALL = {
    "wheel": ("{python}", "-m", "pip", "install", "{wheel}"),
    "git": ("{python}", "-m", "pip", "install", "git+file://{root}"),
    "editable": ("{python}", "-m", "pip", "install", "--editable", "{root}"),
    "uv tool": ("uv", "tool", "install", "{root}"),
    "pipx": ("pipx", "install", "{root}"),
    "uv tool from git": ("uv", "tool", "install", "git+file://{root}"),
    "pipx from git": ("pipx", "install", "git+file://localhost{root}"),  # Old versions need a host.
}
"""Every way people install it."""


@pytest.mark.parametrize("how", INSTALL)
def test_the_whole_product_runs_however_it_was_installed(how: str, tmp_path: Path) -> None:
    """Needs what pip, uv and pipx need to get the dependencies.

    pip installs into an environment with a copy of the interpreter, made by a Python that is reached by a link, as uv's
    own ones are.
    """
    if shutil.which(INSTALL[how][0]) is None and "{" not in INSTALL[how][0]:
        pytest.skip(f"{INSTALL[how][0]} is not installed")
    (tmp_path / "python").symlink_to(sys.base_prefix)
    subprocess.run([tmp_path / "python/bin/python3", "-m", "venv", "--copies", tmp_path / "venv"], check=True)
    programs = tmp_path / "venv/bin"
    places = {"python": programs / "python", "root": ROOT, "wheel": build(tmp_path) if how == "wheel" else ""}
    folders = {"UV_TOOL_DIR": "uv", "UV_TOOL_BIN_DIR": "venv/bin", "PIPX_HOME": "pipx", "PIPX_BIN_DIR": "venv/bin"}
    environ = os.environ | {name: str(tmp_path / folder) for name, folder in folders.items()}
    subprocess.run([word.format(**places) for word in INSTALL[how]], cwd=tmp_path, env=environ, check=True)
    for canaries in (False, True):
        folder = tmp_path / ("canaries" if canaries else "empty")
        folder.mkdir()
        with run_with_a_tree(folder, programs / "hivemesh", canaries=canaries) as (laptop, _):
            assert "All 7 steps passed" in laptop.run("demo", timeout_s=180).out


def test_a_machine_that_cannot_reach_this_one_gets_everything_and_joins_through_the_login(tmp_path: Path) -> None:
    """Installs all packages into a virtual environment of Debian's Python, so it needs what pip needs."""
    with open_network(tmp_path) as network:
        laptop = network.node("laptop").up("--advertise", "127.0.0.1:9")
        mini = SshHost(laptop, tmp_path / "mini")
        shutil.rmtree(mini.programs)
        (mini.home / ".config/pip/pip.conf").unlink()
        mini.environ |= {name: value for name, value in os.environ.items() if name.startswith("PIP_")}
        mini.environ["PIP_CONFIG_FILE"] = str(Path.home() / ".config/pip/pip.conf")
        mini.write()
        try:
            laptop.run("invite", "--ssh", "mini", timeout_s=600)
            until("the machines are linked", lambda: laptop.peer("mini").get("link") == "direct")
        finally:
            mini.close()
