"""An installation of HiveMesh in an environment of its own, as people have it: made from a wheel.

Everything else that it needs comes from the environment of the tests, so nothing is downloaded.
"""

from __future__ import annotations

import compileall
import hashlib
import os
import shutil
import subprocess
import sys
import sysconfig
import venv
import zipfile
from configparser import ConfigParser
from contextlib import suppress
from importlib.util import cache_from_source
from pathlib import Path

import pytest

from node.base.system.build import FOLDERS
from tests import effort
from tests.once import SHARED, made_once
from tests.process.nodes import PROGRAM, PYTHONPATH, ROOT, Node
from tests.released.wheels import RELEASED, built

STARTUP = str(ROOT / "tests/support/startup")


def version_of(wheel: Path) -> str:
    """Read the version from a wheel's name."""
    return wheel.name.split("-")[1]


V0_1_0, V0_2_0, V0_3_0, V0_4_0, V0_5_0, V0_6_0, V0_7_0, V0_8_0, V0_9_0, V0_10_0 = RELEASED[:10]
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


def _unpack(wheel: Path, packages: Path) -> None:
    """Write what pip would, in a fraction of its time."""
    with zipfile.ZipFile(built(wheel)) as archive:
        archive.extractall(packages)
    (about,) = packages.glob("*.dist-info")
    (about / "INSTALLER").write_text("pip\n")
    with (about / "RECORD").open("a") as record:
        record.write(f"../../../bin/hivemesh,,\n{about.name}/INSTALLER,,\n")


def _borrow_byte_code(packages: Path) -> None:
    """Give unchanged modules the checkout's byte code, which saves compiling them."""
    made_once("compiled", lambda _: [compileall.compile_dir(ROOT / folder, quiet=2) for folder in FOLDERS])
    for new in packages.rglob("*.py"):
        old = ROOT / new.relative_to(packages)
        with suppress(FileNotFoundError):
            if old.read_bytes() == new.read_bytes():
                (new.parent / "__pycache__").mkdir(exist_ok=True)
                shutil.copyfile(cache_from_source(str(old)), cache_from_source(str(new)))
                shutil.copystat(old, new)


def _compiled(wheel: Path) -> Path:
    """Return a folder with a wheel's files and their byte code, which is made once in a run."""

    def fill(folder: Path) -> None:
        _unpack(wheel, folder)
        if wheel in RELEASED:
            subprocess.run([sys.executable, "-I", "-m", "compileall", "-q", folder], check=True)
        else:
            _borrow_byte_code(folder / "hivemesh/packages")

    return made_once(f"{wheel.stem}-{hashlib.sha256(built(wheel).read_bytes()).hexdigest()[:16]}", fill)


class Environment:
    """A virtual environment in a folder. Its processes always have the cache of ``tests/support/startup``."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._python = folder / "bin" / "python"
        self.program = folder / "bin" / "hivemesh"
        self.packages = Path(sysconfig.get_path("purelib", "venv", {"base": str(folder), "platbase": str(folder)}))

    def create(self, *places: Path) -> None:
        """Make it; it finds the packages of the tests' environment, and those in ``places``."""
        venv.create(self._folder, symlinks=True)
        # A folder that a .pth file names is only searched: the .pth files in it, one of which leads to this checkout,
        # are not read.
        ours = dict.fromkeys((sysconfig.get_path("purelib"), sysconfig.get_path("platlib")))
        first = f"import sys; sys.path.insert(0, {STARTUP!r})"
        (self.packages / "tests.pth").write_text("".join(f"{line}\n" for line in (first, *ours, *places)))

    def write_program(self, module: str) -> None:
        """Write the console script, which calls a module's ``main``."""
        self.program.write_text(f"#!{self._python}\nimport sys\nfrom {module} import main\nsys.exit(main())\n")
        self.program.chmod(0o755)

    def _set_up(self, wheel: Path) -> None:
        """Give the unpacked files of a wheel their program, and a release a cache that no other version loads."""
        (about,) = self.packages.glob("hivemesh-*.dist-info")
        entry_points = ConfigParser()
        entry_points.read(about / "entry_points.txt")
        self.write_program(entry_points["console_scripts"]["hivemesh"].removesuffix(":main"))
        cache = str(SHARED / f"{wheel.stem}.marshal")
        # A sandbox hides the folder.
        line = f"import os; os.path.isdir({STARTUP!r}) and setattr(__import__('sitecustomize'), 'CACHE', {cache!r})\n"
        (self.packages / "version.pth").write_text(line if wheel in RELEASED else "")

    def given_to(self, node: Node) -> Node:
        """Have a machine run this version, from its next start on."""
        node.program = (str(self.program),)
        node.environ.pop("PYTHONPATH", None)
        return node


def uncompiled(wheel: Path) -> Environment:
    """Return the run's one installation of a release, which compiles a module when it first loads it.

    That is cheaper for a release that few tests use. No test may update or change it.
    """
    _skip_where_it_cannot_run(wheel)

    def fill(folder: Path) -> None:
        environment = Environment(folder)
        environment.create()
        _unpack(wheel, environment.packages)
        environment._set_up(wheel)

    return Environment(made_once(wheel.stem, fill))


class Installation(Environment):
    """A test's own environment with one version of the program. Skips the test if that version does not run on this
    Python.
    """

    def __init__(self, folder: Path, wheel: Path) -> None:
        _skip_where_it_cannot_run(wheel)
        super().__init__(folder)
        self.create()
        self.install(wheel)

    def install(self, wheel: Path) -> None:
        """Put this version in the place of the one that is there."""
        for path in self.packages.iterdir():
            if path.is_dir():
                shutil.rmtree(path)
        subprocess.run(["cp", "-pR", *_compiled(wheel).iterdir(), self.packages], check=True)
        self._set_up(wheel)

    def install_with_pip(self, wheel: Path) -> None:
        """Let pip install a wheel of the checkout over the version that is there."""
        words = ["install", "--quiet", "--no-index", "--no-deps", "--force-reinstall", "--no-compile", wheel]
        environ = os.environ | {"PIP_DISABLE_PIP_VERSION_CHECK": "1"}
        subprocess.run(
            [sys.executable, "-m", "pip", "--python", self._python, *words], env=environ, check=True, timeout=120
        )
        _borrow_byte_code(self.packages / "hivemesh/packages")
