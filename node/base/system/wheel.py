"""Builds a wheel of the running version, to install it on another machine without a package index.

The name ``hivemesh`` is not registered on any index, so a download by that name could be anybody's program.
"""

from __future__ import annotations

import hashlib
import io
import tomllib
import zipfile
from base64 import urlsafe_b64encode
from collections.abc import Iterator, Mapping
from importlib import metadata
from typing import Any, NamedTuple

from mesh.base.errors import OurFault
from node import VERSION
from node.base.system.build import FOLDERS, LAUNCHER, build_of
from node.base.system.program import PACKAGES, find_launcher

_DIST_INFO = f"hivemesh-{VERSION}.dist-info"
_WHEEL = "Wheel-Version: 1.0\nGenerator: hivemesh\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
_ENTRY_POINTS = "[console_scripts]\nhivemesh = hivemesh.__main__:main\n"


class Wheel(NamedTuple):
    """A wheel file.

    Attributes:
        name: Its file name, from which pip reads name and version.
        content: The bytes of the file.
        build: Digest of the program's files; differs between two builds of one version.
    """

    name: str
    content: bytes
    build: str


def build_wheel() -> Wheel:
    """Build a wheel of the program that runs: an installed one, an editable one or a checkout.

    Raises:
        OurFault: A file of this installation is missing or cannot be read.
    """
    try:
        code = dict(sorted(_read_code()))
        about = {f"{_DIST_INFO}/{name}": text.encode() for name, text in _read_metadata().items()}
    except (OSError, KeyError, metadata.PackageNotFoundError) as error:
        raise OurFault(f"this installation of hivemesh is incomplete: {error}", hint="install it again") from None
    return pack_wheel(VERSION, code | about)


def pack_wheel(version: str, files: Mapping[str, bytes]) -> Wheel:
    """Pack files into a wheel, and add the list of them."""
    rows = [record_row(name, content) for name, content in files.items()]
    record = f"hivemesh-{version}.dist-info/RECORD"
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, content in {**files, record: "".join([*rows, f"{record},,\n"]).encode()}.items():
            entry = zipfile.ZipInfo(name)
            entry.compress_type = zipfile.ZIP_DEFLATED
            entry.external_attr = 0o100644 << 16
            archive.writestr(entry, content)
    return Wheel(f"hivemesh-{version}-py3-none-any.whl", packed.getvalue(), build_of(rows))


def _read_code() -> Iterator[tuple[str, bytes]]:
    """Yield the launcher and the files of the four packages and the documentation, by their names in the wheel."""
    launcher = find_launcher()
    yield LAUNCHER, launcher.read_bytes()
    for package in FOLDERS:
        for path in (PACKAGES / package).rglob("*"):
            inner = path.relative_to(PACKAGES)
            hidden = any(part == "__pycache__" or part.startswith(".") for part in inner.parts)
            if path.is_file() and path != launcher and not hidden and not inner.is_relative_to("docs/pictures"):
                yield f"hivemesh/packages/{inner.as_posix()}", path.read_bytes()


def _read_metadata() -> dict[str, str]:
    """Return the files of the wheel's ``dist-info``, without its list of files.

    In a checkout they come from ``pyproject.toml``, because the metadata of an editable install may be older.
    """
    project_file = PACKAGES / "pyproject.toml"
    if project_file.exists():
        about = _metadata_of(tomllib.loads(project_file.read_text())["project"])
        licence = (PACKAGES / "LICENSE").read_text()
    else:
        installed = metadata.distribution("hivemesh")
        about = installed.read_text("METADATA") or ""
        licence = installed.read_text("licenses/LICENSE") or ""
    return {"METADATA": about, "WHEEL": _WHEEL, "entry_points.txt": _ENTRY_POINTS, "licenses/LICENSE": licence}


def _metadata_of(project: dict[str, Any]) -> str:
    lines = [
        "Metadata-Version: 2.4",
        "Name: hivemesh",
        f"Version: {VERSION}",
        f"Requires-Python: {project['requires-python']}",
    ]
    lines += [f"License-Expression: {project['license']}", "License-File: LICENSE"]
    lines += [f"Requires-Dist: {requirement}" for requirement in project["dependencies"]]
    return "\n".join(lines) + "\n"


def record_row(name: str, content: bytes) -> str:
    """Return a file's line in the ``RECORD`` of a wheel or an installation."""
    digest = urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
    return f"{name},sha256={digest},{len(content)}\n"
