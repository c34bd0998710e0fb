from __future__ import annotations

import io
import zipfile

import pytest

from mesh.base.errors import Refused
from node import VERSION
from node.base.system.wheel import build_wheel, pack_wheel
from node.machines.update import package
from node.machines.update.package import new_requirements, read_wheel_untrusted
from tests.fuzz.targets.update import FILES

METADATA = "hivemesh-0.3.0.dist-info/METADATA"


def test_the_wheel_of_this_version_is_accepted_with_its_build() -> None:
    wheel = build_wheel()
    found = read_wheel_untrusted(wheel.content)
    assert (found.version, found.build, found.python, "trio>=0.34" in found.requirements) == (
        VERSION,
        wheel.build,
        (3, 11),
        True,
    )


@pytest.mark.parametrize(
    "name",
    [
        "start.pth",
        "trio/__init__.py",
        "/hivemesh/packages/node/a.py",
        "hivemesh/packages/node/../../../a.py",
        "hivemesh/.update/swap.py",
        "hivemesh/packages/UPDATE",
        "hivemesh/__main__.py/a",
        "hivemesh/packages/node/__pycache__/a.pyc",
        "hivemesh/packages/node/a\n.py",
        "hivemesh/packages/node/__INIT__.py",
        "hivemesh-0.4.0.dist-info/METADATA",
        "hivemesh/packages/node/",
    ],
)
def test_a_file_outside_the_programs_folders_is_refused(name: str) -> None:
    with pytest.raises(Refused):
        read_wheel_untrusted(pack_wheel("0.3.0", FILES | {name: b""}).content)


@pytest.mark.parametrize(
    "line",
    ["HiveMesh>=1", "a @ https://example.invalid/a.whl", "--index-url=x", "./a", "a.tar.gz", "a.whl[x]", "a\x1b"],
)
def test_a_dependency_is_a_name_on_an_index_and_never_hivemesh(line: str) -> None:
    with pytest.raises(Refused, match="it depends on"):
        read_wheel_untrusted(pack_wheel("0.3.0", FILES | {METADATA: f"Requires-Dist: {line}\n".encode()}).content)


def test_sizes_are_checked_before_anything_is_inflated(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(package, "UNPACKED_BYTES_MAX", 10_000)
    wheel = pack_wheel("0.3.0", FILES | {"hivemesh/packages/node/a": bytes(0x12345)}).content
    with pytest.raises(Refused, match="too large"):
        read_wheel_untrusted(wheel)
    understated = wheel.replace((0x12345).to_bytes(4, "little"), (9).to_bytes(4, "little"))
    assert zipfile.ZipFile(io.BytesIO(understated)).getinfo("hivemesh/packages/node/a").file_size == 9
    with pytest.raises(Refused, match="damaged"):
        read_wheel_untrusted(understated)


def test_another_spelling_is_no_new_dependency() -> None:
    present = ('backports-zstd>=1.0; python_version < "3.14"', "trio>=0.31")
    assert new_requirements(("Backports.zstd>=1.0;python_version<'3.14'", "trio>=0.32"), present) == ["trio>=0.32"]


@pytest.mark.parametrize("name", [METADATA, package.LAUNCHER])
def test_a_wheel_needs_its_description_and_its_launcher(name: str) -> None:
    with pytest.raises(Refused, match="is missing"):
        read_wheel_untrusted(pack_wheel("0.3.0", {one: FILES[one] for one in FILES.keys() - {name}}).content)


def test_the_dependencies_and_the_packed_size_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    def wheel_with(count: int) -> bytes:
        lines = "".join(f"Requires-Dist: a{number}\n" for number in range(count))
        return pack_wheel("0.3.0", FILES | {METADATA: lines.encode()}).content

    wheel = wheel_with(package.REQUIREMENTS_MAX)
    assert len(read_wheel_untrusted(wheel).requirements) == package.REQUIREMENTS_MAX
    with pytest.raises(Refused, match="too many dependencies"):
        read_wheel_untrusted(wheel_with(package.REQUIREMENTS_MAX + 1))
    monkeypatch.setattr(package, "WHEEL_BYTES_MAX", len(wheel) - 1)
    with pytest.raises(Refused, match="too large"):
        read_wheel_untrusted(wheel)
