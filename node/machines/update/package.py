"""Reads and checks a wheel that another machine sent. Nothing of it runs here."""

from __future__ import annotations

import hashlib
import io
import re
import struct
import zipfile
import zlib
from dataclasses import dataclass

from mesh.base.errors import Refused
from node.base.messages.update import WHEEL_BYTES_MAX
from node.base.system.build import CODE, LAUNCHER, VERSION_PATTERN, build_of, label
from node.base.system.wheel import record_row

FILES_MAX = 5_000
"""Files of a wheel; one with more is refused."""
UNPACKED_BYTES_MAX = 64 << 20
"""Bytes of a wheel's files together; one with more is refused."""
REQUIREMENTS_MAX = 100
"""Dependencies of a wheel; one with more is refused."""
_NAME = re.compile(r"(?:[\w+-][\w.+-]{0,99}/){1,12}[\w+-][\w.+-]{0,99}", re.ASCII)
_REQUIREMENT = re.compile(
    r"([A-Za-z0-9][\w.-]{0,63})(\[[\w,. -]{1,64}\])? ?([<>=!~][\w<>=!~.,*+ ]{1,64})?(;[\w<>=!~.()'\" -]{1,200})?",
    re.ASCII,
)
_ARCHIVE = re.compile(r"\.(whl|zip|tar|t[gblx]z|gz|bz2|xz|lz|lzma|zst)$", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class Package:
    """A checked wheel.

    Attributes:
        digest: SHA-256 of the wheel.
        requirements: Its dependencies, each a name on an index with versions and conditions.
        python: The oldest Python that it runs on.
        files: By their paths below site-packages, without ``RECORD``.
    """

    version: str
    build: str
    digest: str
    requirements: tuple[str, ...]
    python: tuple[int, ...]
    files: dict[str, bytes]

    @property
    def label(self) -> str:
        """Its version with the start of its build."""
        return label(self.version, self.build)


def _invalid(why: str) -> Refused:
    return Refused(f"this is no wheel of hivemesh: {why}", reason="invalid")


def read_wheel_untrusted(content: bytes) -> Package:
    """Unpack a wheel in memory.

    Raises:
        Refused: It is damaged or too large, has a file outside the program's folders, or names a dependency by its
            address.
    """
    files = _unpack(content)
    versions = [
        found[1]
        for name in files
        if (found := re.fullmatch(rf"hivemesh-({VERSION_PATTERN})\.dist-info/METADATA", name))
    ]
    if len(versions) != 1 or LAUNCHER not in files:
        raise _invalid("its description or its launcher is missing")
    about = f"hivemesh-{versions[0]}.dist-info/"
    files.pop(f"{about}RECORD", None)
    for name in files:
        if name != LAUNCHER and (not name.startswith((*CODE[1:], about)) or "/__pycache__/" in name):
            raise _invalid(f"it contains {name[:80]}")
    text = files[f"{about}METADATA"].decode(errors="replace")
    requirements = read_requirements(text)
    for requirement in requirements:
        found = _REQUIREMENT.fullmatch(requirement)
        if (
            found is None
            or found[1].lower() == "hivemesh"
            or _ARCHIVE.search(requirement.partition(";")[0].strip())
            or _ARCHIVE.search(found[1])
        ):
            raise _invalid(f"it depends on {requirement[:80]!a}")
    if len(requirements) > REQUIREMENTS_MAX:
        raise _invalid("it has too many dependencies")
    oldest = re.search(r"^Requires-Python: *>= *([0-9]{1,3})\.([0-9]{1,3})", text, re.MULTILINE)
    build = build_of(record_row(name, data) for name, data in files.items())
    python = tuple(map(int, oldest.groups())) if oldest else ()
    return Package(versions[0], build, hashlib.sha256(content).hexdigest(), requirements, python, files)


def _unpack(content: bytes) -> dict[str, bytes]:
    if len(content) > WHEEL_BYTES_MAX or content.count(b"PK\1\2") > 2 * FILES_MAX:
        raise _invalid("it is too large")
    try:
        with zipfile.ZipFile(io.BytesIO(content)) as archive:
            entries = archive.infolist()
            if len(entries) > FILES_MAX or sum(entry.file_size for entry in entries) > UNPACKED_BYTES_MAX:
                raise _invalid("it is too large")
            if len({entry.filename.lower() for entry in entries}) < len(entries):
                raise _invalid("two files have one name")
            return {entry.filename: _read(archive, entry) for entry in entries}
    except (zipfile.BadZipFile, zlib.error, struct.error, EOFError, ValueError, OverflowError, RuntimeError, OSError):
        raise _invalid("it is damaged") from None


def _read(archive: zipfile.ZipFile, entry: zipfile.ZipInfo) -> bytes:
    if not _NAME.fullmatch(entry.filename) or entry.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
        raise _invalid(f"it contains {entry.filename[:80]!a}")
    with archive.open(entry) as file:
        return file.read(entry.file_size + 1)  # Without a size, all is inflated before it is cut to the stated one.


def read_requirements(metadata: str) -> tuple[str, ...]:
    """List the dependencies in a ``METADATA`` file, without those of extras."""
    lines = re.findall(r"^Requires-Dist:(.*)$", metadata.partition("\n\n")[0], re.MULTILINE)
    return tuple(line.strip() for line in lines if not re.search(r"\bextra *==", line))


def new_requirements(wanted: tuple[str, ...], present: tuple[str, ...]) -> list[str]:
    """List the dependencies that differ from the present ones by more than their spelling."""

    def plain(requirement: str) -> str:
        return re.sub(
            r"[\s'\"]", "", re.sub(r"^[\w.-]+", lambda name: re.sub(r"[_.]", "-", name[0]), requirement.lower())
        )

    known = set(map(plain, present))
    return [requirement for requirement in wanted if plain(requirement) not in known]
