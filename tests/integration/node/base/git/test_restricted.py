"""The remembered search for private files gives what a look at every file gives."""

from __future__ import annotations

import os
import random
from pathlib import Path

import trio

from node.base.git.repository import find_repository
from node.base.git.restricted import SETTLED_NS
from node.base.git.snapshot import take_snapshot
from tests.integration.node.base.git.test_repository import make, own_git, sh

FILES = [f"{folder}{name}" for folder in ("", "keys/", "keys/old/") for name in "abcd"]
PATHS = [*FILES, "keys", "keys/old"]


async def test_each_change_of_a_mode_is_seen(tmp_path: Path) -> None:
    tops = [make(tmp_path / name, dict.fromkeys(FILES, "1\n")) for name in ("usual", "without-ctime")]
    sh(tops[1], "config", "core.trustctime", "false")
    for top in tops:
        for path in FILES:
            os.utime(top / path, (1, 1))
            (top / path).chmod(0o600 if path == "b" else 0o644)
        sh(top, "update-index", "--refresh", "--assume-unchanged", "a")
    await trio.sleep(SETTLED_NS / 1e9)
    git = own_git(tmp_path)
    for top in tops:
        for step, changed in enumerate(["a", *random.Random(1).sample(PATHS, 11)]):
            repository = await find_repository(git, top)
            assert repository is not None
            sent = tmp_path / f"{top.name}-{step}"
            snapshot = await take_snapshot(git, repository, sent, yes=True, with_layout=True)
            private = {path for path in PATHS if not (top / path).stat().st_mode & 0o004}
            assert private <= set(map(os.fsdecode, snapshot.paths)) < set(PATHS)
            assert top in git.restricted
            (top / changed).chmod(0o600 if changed in FILES else 0o700)
            if step >= 8:
                sh(top, "status")
