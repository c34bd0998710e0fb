"""Outside migrations, the update and the checks at the door, no code decides by HiveMesh's version."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator

import pytest

from tests.house.test_tidy import MODULES, ROOT

MAY_DECIDE = (
    "node/migrations/",
    # The update.
    "node/machines/update/",
    "node/base/system/build.py",
    "node/cli/commands/machine/invite_ssh.py",
    # The check between machines, and that between a command and its node.
    "mesh/overlay/overlay.py",
    "mesh/replica/directory.py",
    "mesh/replica/replica.py",
    "node/cli/node_version.py",
    # They only name a difference, and the way to update.
    "node/base/peers/versions.py",
    "node/cli/commands/doctor/node_checks.py",
    "node/machines/diagnosis.py",
)
_SOURCES = {"node": {"VERSION"}, "node.base.system.build": {"software"}, "mesh.records.presence": {"REVISION"}}
_COMPARERS = {"compare", "takes_updates"}
_OF_A_MACHINE = re.compile(
    r"peer_revision|\w+_REVISION|.*\bpresence\.(revision|software)|(member|worker|requester|peer|machine)\.version"
)


def decisions(source: str) -> Iterator[int]:
    """Yield the lines that compare HiveMesh's version or revision, or import a function for that."""
    tree, names = ast.parse(source), set()
    for node in ast.walk(tree):
        if isinstance(node, ast.ImportFrom):
            names |= {one.asname or one.name for one in node.names if one.name in _SOURCES.get(node.module, ())}
            if node.module == "node.base.system.build" and _COMPARERS & {one.name for one in node.names}:
                yield node.lineno
    for node in ast.walk(tree):
        if isinstance(node, ast.Compare):
            for part in ast.walk(node):
                if isinstance(part, ast.Name | ast.Attribute):
                    name = ast.unparse(part)
                    if name in names or _OF_A_MACHINE.fullmatch(name) or name.endswith(".peer_revision"):
                        yield node.lineno


@pytest.mark.parametrize(
    "source",
    [
        "from node import VERSION\nif stored != VERSION: pass",
        "from node.base.system.build import compare",
        "is_old = heard[end].presence.revision < 4",
        "is_old = link.session.peer_revision < 11",
        "is_old = member.version == 'hivemesh 0.9.0'",
    ],
)
def test_a_decision_is_found(source: str):
    assert list(decisions(source))


def test_no_other_code_decides_by_the_version():
    found = []
    for module in MODULES:
        name, source = str(module.relative_to(ROOT)), module.read_text()
        may_decide = re.search(r"import .*VERSION|REVISION|system\.build|revision|\.version|\.software", source)
        if may_decide and not name.startswith(MAY_DECIDE):
            found += [f"{name}:{line}" for line in decisions(source)]
    assert found == []
    assert all((ROOT / name).exists() for name in MAY_DECIDE)
