"""Which of a project's own Node packages are older in ``node_modules`` than in its sources."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from node.base.system.files import opened_folder
from node.tasks.environment.local_packages import ChangedTree, StalePackage, find_stale
from tests.support.fakes.trees import write

SOURCES = {"package.json": json.dumps({"dependencies": {"tax": "file:libs/tax"}}), "libs/tax/a.js": "", "app.js": ""}
OF_NPM = {"node_modules/tax": {"resolved": "file:libs/tax"}, "node_modules/dep": {"resolved": "https://example.org"}}


def stale(top: Path, sources: dict[str, str], changed: str, modules: str = "node_modules") -> list[StalePackage]:
    write(top, sources)
    with opened_folder(top) as at:
        tree = ChangedTree(at, [str(top)], list(sources), [], [changed], [], was_written=True)
        return list(find_stale(tree, at, {modules: modules}))


@pytest.mark.parametrize(
    "installed",
    [{"node_modules/.package-lock.json": json.dumps({"packages": OF_NPM})}, {"node_modules/tax/a.js": ""}],
    ids=["npm", "yarn"],
)
def test_a_copied_package_is_stale_only_after_a_change_of_its_source(tmp_path: Path, installed: dict[str, str]):
    write(tmp_path, installed)
    assert stale(tmp_path, SOURCES, "app.js") == []
    [package] = stale(tmp_path, SOURCES, "libs/tax/a.js")
    assert (package.cause, package.files[0], package.is_copy) == ("libs/tax/a.js", "node_modules/tax", True)


@pytest.mark.parametrize(("step", "is_built"), [("cp source built", True), ("husky install", False)])
def test_a_build_step_is_repeated_by_the_install_above_it(tmp_path: Path, step: str, is_built: bool):
    sources = {"web/ui/package.json": json.dumps({"scripts": {"prepare": step}}), "web/ui/src/a.ts": ""}
    found = stale(tmp_path, sources, "web/ui/src/a.ts", "web/node_modules")
    assert [(package.folder, package.is_copy) for package in found] == ([("web", False)] if is_built else [])
