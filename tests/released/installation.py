"""An installation of HiveMesh in an environment of its own, as people have it: made from a wheel, and updated by pip.

Everything else that it needs comes from the environment of the tests, so nothing is downloaded.
"""

from __future__ import annotations

import os
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path

from tests.process.nodes import ROOT, Node

RELEASED = sorted(Path(__file__).parent.glob("*/*.whl"))
"""The released versions, each in a folder that is named by its commit."""


def build(folder: Path) -> Path:
    """Make the wheel of this checkout."""
    subprocess.run([sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(folder)], cwd=ROOT, check=True, capture_output=True)
    return next(folder.glob("*.whl"))


class Installation:
    """A virtual environment with one version of the program.

    Args:
        folder: Where it is made.
        wheel: The version.
        compiles: pip writes its byte code.
    """

    def __init__(self, folder: Path, wheel: Path, *, compiles: bool = True) -> None:
        self._options = [] if compiles else ["--no-compile"]
        self._python = folder / "bin" / "python"
        self.program = folder / "bin" / "hivemesh"
        venv.create(folder, symlinks=True)
        self.packages = Path(sysconfig.get_path("purelib", "venv", {"base": str(folder), "platbase": str(folder)}))
        # A folder that a .pth file names is only searched: the .pth files in it, one of which leads to this checkout, are not read.
        ours = dict.fromkeys((sysconfig.get_path("purelib"), sysconfig.get_path("platlib")))
        (self.packages / "tests.pth").write_text("".join(f"{place}\n" for place in ours))
        self.install(wheel)

    def install(self, wheel: Path) -> None:
        """Install this version over the one that is there."""
        words = ["--python", str(self._python), "install", "--quiet", "--no-index", "--no-deps", "--force-reinstall", *self._options, str(wheel)]
        environ = os.environ | {"PIP_DISABLE_PIP_VERSION_CHECK": "1"}
        subprocess.run([sys.executable, "-m", "pip", *words], env=environ, check=True, timeout=120)

    def given_to(self, node: Node) -> Node:
        """Have a machine run this version, from its next start on."""
        node.program = (str(self.program),)
        node.environ.pop("PYTHONPATH", None)
        return node
