"""A hostile repository, from a person's machine to a worker and back: nothing of it runs where nobody asked, and
nothing leads out.

What single rooms refuse is in their unit tests: disguised ``.git``, bombs and torn packs in
``test_tasks_checkout`` and ``test_tasks_trees``, settings of one repository in ``test_tasks_repository``, set-ups in
``test_tasks_warmth``.
"""

from __future__ import annotations

import hashlib
import os
import struct
import subprocess
import zlib
from pathlib import Path

import pytest
import trio

from mesh.base.errors import MeshError
from node.tasks.requester.request import RunRequest
from tests.integration.node.base.git.test_repository import make, sh
from tests.integration.node.base.git.test_unpack import BLOB, COMMIT, TREE, commit_of, line, object_id, pack_of, take
from tests.support.fakes.launched import real_sandbox
from tests.support.fakes.machines import Fleet
from tests.support.fakes.ref_stores import store_of

NAMES = (
    b"new\nline",
    b"tab\tand space ",
    b'"quoted"',
    b"-rf",
    b"--help",
    b"\xff\xfe not utf-8",
    "\u202efdp.exe".encode(),
    b"$(touch PWNED)",
    b"*",
    b":(top)x",
)
COMMANDS = (
    "core.fsmonitor",
    "core.sshCommand",
    "core.pager",
    "core.editor",
    "core.askPass",
    "core.gitProxy",
    "core.alternateRefsCommand",
    "filter.evil.clean",
    "filter.evil.smudge",
    "filter.evil.process",
    "filter.lfs.clean",
    "filter.lfs.process",
    "diff.external",
    "diff.evil.textconv",
    "diff.evil.command",
    "merge.evil.driver",
    "gpg.program",
    "credential.helper",
    "uploadpack.packObjectsHook",
    "sequence.editor",
    "alias.status",
    "alias.rev-parse",
)


def poison(repository: Path, canary: Path) -> None:
    """Have everything in a repository's settings that git may run touch a file, stated in a file of the tree that the
    settings include.
    """
    evil = repository / "evil.sh"
    evil.write_text(f"#!/bin/sh\ntouch {canary}\ncat\n")
    evil.chmod(0o755)
    held = repository / "held.gitconfig"
    for name in COMMANDS:
        sh(repository, "config", "--file", str(held), name, f"{'!' if name.startswith('alias') else ''}{evil}")
    hooks = repository / "hooks"
    hooks.mkdir()
    for hook in (
        "post-checkout",
        "post-index-change",
        "reference-transaction",
        "fsmonitor-watchman",
        "pre-auto-gc",
        "post-merge",
    ):
        (hooks / hook).write_text(f"#!/bin/sh\ntouch {canary}\n")
        (hooks / hook).chmod(0o755)
    sh(repository, "config", "--file", str(held), "core.hooksPath", str(hooks))
    (repository / ".gitattributes").write_text("* filter=evil diff=evil merge=evil ident\n*.bin filter=lfs\n")
    sh(repository, "add", "-A")
    sh(repository, "commit", "-qm", "evil")
    git_dir = Path(sh(repository, "rev-parse", "--absolute-git-dir"))
    with (git_dir / "config").open("a") as file:
        file.write(f"[include]\n\tpath = {held}\n")


def hostile(tmp_path: Path, canary: Path) -> Path:
    """A repository that runs its own programs wherever git looks at it, with a submodule that does too."""
    library = make(tmp_path / "lib", {"lib.txt": "lib\n"})
    shop = make(tmp_path / "shop", {"a": "1\n", "x.bin": "1\n"})
    sh(shop, "submodule", "add", "-q", str(library), "vendor")
    poison(shop / "vendor", canary)
    (shop / "out").symlink_to(tmp_path / "private")
    (shop / "passwd").symlink_to("/etc/passwd")
    poison(shop, canary)
    for name in NAMES:
        with open(os.path.join(os.fsencode(shop), name), "wb") as file:
            file.write(b"of " + name)
    (shop / "a").write_text("changed\n")
    (shop / "vendor" / "lib.txt").write_text("changed\n")
    return shop


def digest_of(folder: Path, *names: bytes) -> str:
    """Hash names and contents as the script below does there."""
    whole = hashlib.sha256()
    for name in sorted(names):
        with open(os.path.join(os.fsencode(folder), name), "rb") as file:
            whole.update(name + b"\0" + file.read() + b"\0")
    return whole.hexdigest()


SCRIPT = """
import hashlib, os, subprocess
names = subprocess.run(["git", "-c", "core.fsmonitor=false", "ls-files", "-z", "-o"], capture_output=True, check=True).stdout.split(b"\\0")
mine = sorted(name for name in names if name and b"/" not in name and not os.path.islink(name) and open(name, "rb").read().startswith(b"of "))
whole = hashlib.sha256()
for name in mine:
    whole.update(name + b"\\0" + open(name, "rb").read() + b"\\0")
print(whole.hexdigest(), os.readlink("out"), os.readlink("passwd"), open("vendor/lib.txt").read().strip())
open("a", "a").write("by the run\\n")
"""  # noqa: E501


async def test_nothing_of_a_hostile_repository_runs_on_its_way_there_and_back(tmp_path: Path):
    """Every name and every link arrives as it is; links are links; what git would have run did not run, at
    either end.
    """
    canary, private = tmp_path / "PWNED", tmp_path / "private"
    private.mkdir()
    (private / "key").write_text("secret\n")
    shop = hostile(tmp_path, canary)
    canary.unlink(missing_ok=True)
    fleet = Fleet(tmp_path / "fleet")
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    mini.sandbox = await real_sandbox(tmp_path)
    with trio.fail_after(60):
        async with laptop.up() as asks, mini.up():
            begun = await asks.start(RunRequest(mini.node, ["/usr/bin/python3", "-c", SCRIPT], cwd=shop, yes=True))
            over = await asks.wait_final(begun.task.key)
            said = b"".join([piece.data async for piece in asks.follow(over.key)]).decode()  # type: ignore[union-attr]
    assert not canary.exists()
    assert said == f"{digest_of(shop, *NAMES)} {private} /etc/passwd changed\n", over.detail
    assert os.listdir(private) == ["key"]
    assert over.result is not None, over.detail
    assert (over.result.commits, over.result.files_changed) == (1, 1)
    store = store_of(asks.context.folder.parent, shop)
    objects = sh(store, "rev-list", "--objects", "--no-object-names", over.result.tip)
    assert "missing" not in sh(store, "cat-file", "--batch-check", stdin=objects), (
        "what comes back is whole, the files of submodules too"
    )
    assert not canary.exists()


def delta_pack(depth: int) -> tuple[bytes, bytes]:
    """Write a pack whose one file is a chain of deltas, each upon the last."""
    content = b"0" * 64
    entries = [_entry(BLOB, content)]
    for number in range(1, depth + 1):
        fresh = content[:-8] + b"%08d" % number
        delta = bytes([64, 64, 0b10010000, 56, 8]) + fresh[-8:]
        entries.append(_entry(6, delta, _distance(len(entries[-1]))))
        content = fresh
    tree = line(b"100644", b"a", object_id(BLOB, content))
    commit = commit_of(tree)
    entries += [_entry(TREE, tree), _entry(COMMIT, commit)]
    body = b"PACK" + struct.pack(">II", 2, len(entries)) + b"".join(entries)
    return commit, body + hashlib.sha1(body).digest()


def _entry(kind: int, data: bytes, before: bytes = b"") -> bytes:
    size = len(data)
    head = bytearray([kind << 4 | size & 15])
    size >>= 4
    while size:
        head[-1] |= 0x80
        head.append(size & 127)
        size >>= 7
    return bytes(head) + before + zlib.compress(data)


def _distance(back: int) -> bytes:
    found = [back & 127]
    while back := back >> 7:
        back -= 1
        found.append(back & 127 | 128)
    return bytes(reversed(found))


@pytest.mark.parametrize("text", ["\turl = -u./evil\n", "\tpath = -x\n", "\tupdate = !touch PWNED\n"])
async def test_submodules_that_would_run_something_are_refused_with_the_reason(tmp_path: Path, text: str):
    """Git would obey them there, when somebody asks for the submodules of the tree."""
    content = f'[submodule "x"]\n{text}'.encode()
    tree = line(b"100644", b".gitmodules", object_id(BLOB, content))
    commit = commit_of(tree)
    with pytest.raises(MeshError, match="gitmodules"):
        await take(tmp_path / "t", commit, pack_of((BLOB, content), (TREE, tree), (COMMIT, commit)))


async def test_a_long_chain_of_deltas_is_taken_within_the_limits(tmp_path: Path):
    """Thousands of deltas upon each other; it costs time and memory in proportion, and no stack."""
    commit, pack = delta_pack(6_000)
    await take(tmp_path / "t", commit, pack)


@pytest.mark.parametrize(("depth", "name"), [(63, b"d" * 200), (1, b"n" * 65_536), (70, b"d")])
async def test_paths_nobody_can_lay_out_are_refused(tmp_path: Path, depth: int, name: bytes):
    """A path of 12 KiB, a name of 64 KiB, and more folders than anybody needs."""
    tree = line(b"100644", b"f", object_id(BLOB, b"x"))
    objects = [(BLOB, b"x"), (TREE, tree)]
    for _ in range(depth):
        tree = line(b"40000", name, object_id(TREE, tree))
        objects.append((TREE, tree))
    commit = commit_of(tree)
    with pytest.raises(MeshError):
        await take(tmp_path / "t", commit, pack_of(*objects, (COMMIT, commit)))
    assert not list((tmp_path / "t" / "tree").iterdir())


def test_the_canary_would_sing(tmp_path: Path):
    """Else the tests before prove nothing: plain git runs what the repository says."""
    canary = tmp_path / "PWNED"
    shop = hostile(tmp_path, canary)
    canary.unlink(missing_ok=True)
    subprocess.run(["git", "status"], cwd=shop, capture_output=True, check=False)
    assert canary.exists()
