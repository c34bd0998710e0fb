"""A lock file that is sent beside the tree decides the install, or is named."""

from __future__ import annotations

import pytest

from node.tasks.environment.detect import counted_files, list_folders, plan_installs_untrusted, unused_locks
from node.tasks.environment.installers import INSTALLERS
from tests.unit.node.tasks.environment.test_detect import planned

MANIFESTS = ["pyproject.toml", "package.json", "Cargo.toml", "go.mod", "Gemfile"]
UNLOCKED = "npm install --no-package-lock"


def outcome(in_tree: list[str], further: list[str], start: str = "") -> tuple[list[str], list[str]]:
    counted = counted_files(in_tree, further, start)
    installs = plan_installs_untrusted(list_folders([*in_tree, *counted]), start, {})
    return list(map(str, installs)), unused_locks(further, counted, installs)


@pytest.mark.parametrize("lock", [lock for installer in INSTALLERS.values() for lock in installer.locks])
def test_a_sent_lock_file_counts_as_a_tracked_one(lock: str):
    assert outcome(MANIFESTS, [lock]) == (planned([*MANIFESTS, lock]), [])


@pytest.mark.parametrize(
    ("in_tree", "further", "start", "commands", "unused"),
    [
        (["package.json", "package-lock.json"], ["yarn.lock"], "", ["npm ci"], ["yarn.lock"]),
        (["package.json", "package-lock.json", "a/package.json"], ["a/yarn.lock"], "a", ["npm ci"], ["a/yarn.lock"]),
        (["package.json"], ["bun.lock", "package-lock.json"], "", [INSTALLERS["bun"].command], ["package-lock.json"]),
        (["go.mod"], ["package-lock.json"], "", ["go mod download"], ["package-lock.json"]),
        (["go.mod"], ["out/package.json", "out/yarn.lock"], "", ["go mod download"], ["out/yarn.lock"]),
        (["README"], ["out/package.json", "out/package-lock.json"], "out", ["npm ci (in out)"], []),
        (["package.json"], ["../library/yarn.lock"], "", [UNLOCKED], []),
    ],
)
def test_a_sent_lock_file_that_is_not_used_is_named(in_tree, further, start, commands, unused):
    assert outcome(in_tree, further, start) == (commands, unused)
