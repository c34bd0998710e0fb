"""An installation of HiveMesh in an environment of its own, as people have it: made from a wheel, and updated by pip.

Everything else that it needs comes from the environment of the tests, so nothing is downloaded.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path

import pytest

from tests import effort
from tests.once import made_once
from tests.process.nodes import PROGRAM, PYTHONPATH, ROOT, Node


def version_of(wheel: Path) -> str:
    """Read the version from a wheel's name."""
    return wheel.name.split("-")[1]


RELEASED = sorted(
    Path(__file__).parent.glob("*/*.whl"), key=lambda wheel: [int(number) for number in version_of(wheel).split(".")]
)
"""The released versions, oldest first, each in a folder that is named by its commit."""
V0_1_0, V0_2_0, V0_3_0, V0_4_0, V0_5_0, V0_6_0, V0_7_0, V0_8_0, V0_9_0 = RELEASED[:9]
"""For tests of what one version has or lacks."""


def chosen(*wheels: Path) -> list[Path]:
    """Keep the oldest and the newest release, so that a release makes CI no slower; ``--all-releases`` keeps all."""
    return [wheel for wheel in wheels if effort.has_all_releases or wheel in (RELEASED[0], RELEASED[-1])]


def _skip_where_it_cannot_run(wheel: Path) -> None:
    """Another interpreter would not help: the compiled dependencies are those of this one."""
    if wheel not in (V0_1_0, V0_2_0):
        return
    if sys.version_info >= (3, 14):
        pytest.skip(
            f"hivemesh {version_of(wheel)} needs Python 3.13 or older: its parser refuses argparse's option color"
        )
    # The setsid of posix_spawn is older in the C library than memfd_create, so no build lacks only that.
    if sys.platform == "linux" and not hasattr(os, "memfd_create"):
        pytest.skip(
            f"hivemesh {version_of(wheel)} needs a Python with os.memfd_create and the setsid of posix_spawn, "
            "which conda-forge's builds lack"
        )


def build(folder: Path) -> Path:
    """Put the wheel of this checkout into a folder. It is built once in a run."""
    (wheel,) = made_once("wheel", _build).glob("*.whl")
    folder.mkdir(parents=True, exist_ok=True)
    return Path(shutil.copy(wheel, folder))


def _build(folder: Path) -> None:
    subprocess.run(
        [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(folder)],
        cwd=ROOT,
        check=True,
        capture_output=True,
    )


def restart_updated(node: Node, *options: str) -> Node:
    """Stop a machine, and start the checkout's program on its home and at its address."""
    node.end()
    node.program = PROGRAM
    node.environ["PYTHONPATH"] = PYTHONPATH
    return node.up(*options, listen=node.facts["listen"][0])


class Installation:
    """A virtual environment with one version of the program. Skips the test if that version does not run on this
    Python.

    Args:
        folder: Where it is made.
        wheel: The version.
        compiles: pip writes its byte code.
        may_copy: A released version is copied from one that pip has installed before, which is much faster.
    """

    def __init__(self, folder: Path, wheel: Path, *, compiles: bool = True, may_copy: bool = True) -> None:
        _skip_where_it_cannot_run(wheel)
        self._options = [] if compiles else ["--no-compile"]
        self._python = folder / "bin" / "python"
        self.program = folder / "bin" / "hivemesh"
        venv.create(folder, symlinks=True)
        self.packages = Path(sysconfig.get_path("purelib", "venv", {"base": str(folder), "platbase": str(folder)}))
        # A folder that a .pth file names is only searched: the .pth files in it, one of which leads to this checkout,
        # are not read.
        ours = dict.fromkeys((sysconfig.get_path("purelib"), sysconfig.get_path("platlib")))
        (self.packages / "tests.pth").write_text("".join(f"{place}\n" for place in ours))
        if may_copy and compiles and wheel in RELEASED:
            self._copy(made_once(wheel.stem, lambda original: Installation(original, wheel, may_copy=False)), folder)
        else:
            self.install(wheel)

    def _copy(self, original: Path, folder: Path) -> None:
        shutil.copytree(original / self.packages.relative_to(folder), self.packages, dirs_exist_ok=True)
        program = original / self.program.relative_to(folder)
        self.program.write_text(program.read_text().replace(str(original), str(folder)))
        shutil.copymode(program, self.program)

    def install(self, wheel: Path) -> None:
        """Install this version over the one that is there."""
        words = [
            "--python",
            str(self._python),
            "install",
            "--quiet",
            "--no-index",
            "--no-deps",
            "--force-reinstall",
            *self._options,
            str(wheel),
        ]
        environ = os.environ | {"PIP_DISABLE_PIP_VERSION_CHECK": "1"}
        subprocess.run([sys.executable, "-m", "pip", *words], env=environ, check=True, timeout=120)

    def given_to(self, node: Node) -> Node:
        """Have a machine run this version, from its next start on."""
        node.program = (str(self.program),)
        node.environ.pop("PYTHONPATH", None)
        return node
