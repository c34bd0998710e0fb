"""Finishes a new work tree inside its terminal: runs the repository's filters, checks out its submodules, and runs its
hook ``post-checkout``, and its setup script or the cache of that.

These are programs that a repository names, so they run where the person sees them, and marked as a task. The cache is
apart from that of tasks, because nothing made in a sandbox may be run outside one.
"""

from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import trio

from node.base.messages.tasks import SETUP_PATH
from node.base.projects.work_tree import WorkTree
from node.base.system.files import opened_folder, read_plain
from node.base.system.program import PACKAGES
from node.tasks.worker.setup_cache.copies import LIST_BYTES_MAX, cached_places, copy_folder, restore_copy
from node.tasks.worker.setup_cache.key import setup_key
from node.tasks.worker.setup_cache.relocate import ROOT
from node.tasks.worker.setup_script import SETUP_BYTES_MAX, blob_id, setup_command
from node.tasks.worker.setup_sources import LIST_TREE, SetupRecord, compare, find_changed_input, forget_reads
from node.terminals.checkouts.exclude import exclude
from node.terminals.checkouts.private_repository import MARK
from node.terminals.checkouts.uncommitted import COPIED, ON_NO_REMOTE, module_folders

PENDING = "hivemesh-pending"
"""File in a work tree's git folder until it is finished; its first line has the steps before the setup script, and
``no-setup`` if that is not wanted. The rest is the git folder of the checkout from which the work tree was made.
"""
STEPS = {
    "fetch": "fetches the files",
    "filters": "gets the files of Git LFS",
    "submodules": "checks out the submodules",
    "hook": "runs the hook post-checkout",
    "setup": f"runs {SETUP_PATH}",
}
"""The steps, in words for the user."""
_START = (
    "import sys; sys.path.insert(0, sys.argv[1]); from node.terminals.checkouts.prepare import main; "
    "main(*sys.argv[2:])"
)
_SCRIPT = (
    'trap : INT; [ ! -e "$1" ] || env "$2" "$3" -E -P -c "$4" "$5" "$6" "$7" "$8" "$9" </dev/null; shift 9; exec "$@"'
)


def prepare_prefix(tree: WorkTree, caches: Path, keep: Sequence[str], bytes_max: int) -> tuple[str, ...]:
    """Return the words that run :func:`main` and then the command after them, also after a failure or Ctrl-C."""
    (mark,) = (f"{name}={value}" for name, value in MARK.items())
    arguments = (
        tree.top,
        str(caches),
        " ".join(["keep", *(name for name in keep if not name.startswith("~/"))]),
        str(bytes_max),
    )
    return (
        "/bin/sh",
        "-c",
        _SCRIPT,
        "sh",
        f"{tree.git_dir}/{PENDING}",
        mark,
        sys.executable,
        _START,
        str(PACKAGES),
        *arguments,
    )


def main(top: str, caches: str, keep: str, bytes_max: str) -> None:
    """Run the steps that are left; if files or setup fail, the next start of the terminal tries them again."""
    tree = WorkTree(top)
    pending = Path(tree.git_dir, PENDING)
    try:
        os.chdir(top)
        line, _, source = os.fsdecode(pending.read_bytes()).partition("\n")
        steps = line.split()
        if "fetch" in steps or "filters" in steps:
            _check_out(is_empty="fetch" in steps)
        # The next two are tried once: later they could undo the user's work.
        pending.write_bytes(b"no-setup" * ("no-setup" in steps))
        if "submodules" in steps and os.path.isfile(".gitmodules"):
            _check_out_submodules(tree, Path(source))
        if "hook" in steps:
            _run_hook()
        has_script = "no-setup" not in steps and os.path.isfile(SETUP_PATH)
        if (script := read_plain(SETUP_PATH, SETUP_BYTES_MAX + 1, follow=True) if has_script else None) is not None:
            _set_up(tree, script, Path(caches), keep.split()[1:], int(bytes_max))
        pending.unlink()
    except (OSError, subprocess.CalledProcessError, KeyboardInterrupt) as error:
        cause = f" ({error})" if isinstance(error, OSError) else ""
        _say(f"the work tree is not set up{cause}; `hivemesh terminal restart` tries again")


def _say(text: str) -> None:
    sys.stderr.write(f"hivemesh: {text}\n")


def _git(*args: str | bytes, feed: bytes = b"", env: Mapping[str, str] | None = None) -> bytes:
    fixed = ("git", "-c", "core.hooksPath=/dev/null", "-c", "core.fsmonitor=false")
    return subprocess.run([*fixed, *args], input=feed, env=env, stdout=subprocess.PIPE, check=True).stdout


def _check_out(*, is_empty: bool) -> None:
    """Write the files that the node could not: those that a partial clone lacks, and those with a filter. Edited ones
    stay.
    """
    if is_empty:
        _git("reset", "-q")
    paths = () if is_empty else (":(exclude,attr:!filter)", ":(exclude,attr:-filter)")
    names = []
    for entry in _git("ls-files", "-z", "-s", "-v", "--", *paths).split(b"\0"):
        head, _, name = entry.partition(b"\t")
        if head.startswith(b"H ") and (not os.path.lexists(name) or _is_blob(name, head.split()[2])):
            with suppress(FileNotFoundError):
                os.unlink(name)
            names.append(name + b"\0")
    if not names:
        return
    words = ("--literal-pathspecs", "checkout", "-q", "--pathspec-from-file=-", "--pathspec-file-nul")
    try:
        _git(*words, feed=b"".join(names))
    except (subprocess.CalledProcessError, KeyboardInterrupt):
        # Pointers are better than missing files, whose deletion an agent would commit.
        _git(*words, feed=b"".join(names), env={**os.environ, "GIT_LFS_SKIP_SMUDGE": "1"})
        raise


def _check_out_submodules(tree: WorkTree, source: Path) -> None:
    """Check the submodules out. The repositories that this machine has are copied first, which needs no network and
    brings the commits that were never pushed.
    """
    _say("checking out the submodules; Ctrl-C skips it")
    try:
        for git_dir in (source, Path(tree.common_dir)):
            for folder in module_folders(git_dir):
                if not (copy := Path(tree.git_dir, folder.relative_to(git_dir))).exists():
                    _copy_module(folder, copy)
        _git("submodule", "update", "--init", "--recursive")
    except (OSError, subprocess.CalledProcessError, KeyboardInterrupt):
        _say("the submodules are not complete; to get them: git submodule update --init --recursive")
    for folder in module_folders(Path(tree.git_dir)):
        with suppress(subprocess.CalledProcessError):
            (folder / COPIED).write_bytes(_git(f"--git-dir={folder}", "--work-tree=.", *ON_NO_REMOTE))


def _copy_module(folder: Path, copy: Path) -> None:
    """Copy a submodule's repository with its refs and remotes; if that fails, git clones it from its address."""
    copy.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=copy.parent) as scratch, suppress(subprocess.CalledProcessError):
        new = Path(scratch, "new")
        _git("clone", "-q", "--mirror", "--", str(folder), str(new))
        shutil.copyfile(folder / "config", new / "config")
        with suppress(subprocess.CalledProcessError):  # It may not be set.
            _git("config", "--file", str(new / "config"), "--unset-all", "core.worktree")
        if (folder / "lfs/objects").is_dir():
            shutil.copytree(folder / "lfs/objects", new / "lfs/objects", copy_function=os.link)
        new.rename(copy)


def _run_hook() -> None:
    """Run the hook ``post-checkout`` as ``git worktree add`` does."""
    named = subprocess.run(
        ["git", "rev-parse", "--git-path", "hooks/post-checkout"], stdout=subprocess.PIPE, check=True
    )
    if os.access(hook := os.path.abspath(named.stdout.removesuffix(b"\n")), os.X_OK):
        head = _git("rev-parse", "HEAD").strip()
        # Like git, a shell also runs a script without a first line that names its interpreter.
        if subprocess.run(["/bin/sh", "-c", '"$0" "$@"', hook, b"0" * len(head), head, "1"], check=False).returncode:
            _say("the hook post-checkout failed")


def _is_blob(name: bytes, wanted: bytes) -> bool:
    """Check that a plain file holds an object unconverted, or only with other line ends."""
    if os.path.islink(name) or not os.path.isfile(name):
        return False
    content = Path(os.fsdecode(name)).read_bytes()
    return any(
        blob_id(form, sha256=len(wanted) == 64).hex().encode() == wanted
        for form in (content, content.replace(b"\r\n", b"\n"))
    )


def _set_up(tree: WorkTree, script: bytes, caches: Path, keep: list[str], bytes_max: int) -> None:
    if len(script) > SETUP_BYTES_MAX:
        raise OSError(f"{SETUP_PATH} is larger than {SETUP_BYTES_MAX >> 10} KiB")
    with opened_folder(Path(tree.top)) as at:
        entry = caches / f"worktree-{setup_key(at, script, os.fsencode(tree.common_dir), keep, sandboxed=False)}.env"
    for folder in (caches.parent, caches, entry):
        folder.mkdir(mode=0o700, exist_ok=True)
    with opened_folder(entry) as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            _say(f"waiting for {SETUP_PATH} in another work tree; Ctrl-C skips it")
            fcntl.flock(lock, fcntl.LOCK_EX)
        os.utime(entry)
        sources = _git(*LIST_TREE, "HEAD")
        if _is_outdated(tree, entry, script, sources) or not _restore(tree, entry):
            _say(f"running {SETUP_PATH}")
            for name in ("new", "files"):
                shutil.rmtree(entry / name, ignore_errors=True)
            (entry / ROOT).write_bytes(os.fsencode(tree.top))
            SetupRecord(sources).save(entry)
            forget_reads(Path(tree.top), sources)
            with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as scratch:
                subprocess.run(
                    setup_command(keep, str(entry), bytes_max), env={**os.environ, "TMPDIR": scratch}, check=True
                )
        listed = entry / "files" / "paths"
        made = (read_plain(listed, LIST_BYTES_MAX) or b"").splitlines() if listed.exists() else []
    untracked = (
        "--literal-pathspecs",
        "ls-files",
        "-o",
        "--exclude-standard",
        "--directory",
        "--no-empty-directory",
        "--",
    )
    exclude(tree, [path.removeprefix(b"./") for path in made if _git(*untracked, path)])


def _is_outdated(tree: WorkTree, entry: Path, script: bytes, sources: bytes) -> bool:
    """Check whether a cache entry was made from a file that differs in this work tree."""
    if not (entry / "files").is_dir():
        return False
    record, top = SetupRecord.load(entry / "files"), os.fsdecode((entry / ROOT).read_bytes())
    with opened_folder(entry) as kept, opened_folder(Path(tree.top)) as at:
        changed = compare(at, [top], record.sources, sources, was_written=False)
        return bool(find_changed_input(changed, script, record.read, kept, cached_places(kept)))


def _restore(tree: WorkTree, entry: Path) -> bool:
    if not (entry / "files").is_dir():
        return False
    top = Path(tree.top)
    with tempfile.TemporaryDirectory(prefix=".setup-", dir=top.parent, ignore_cleanup_errors=True) as copy:
        if not trio.run(copy_folder, entry / "files", Path(copy, "files")):
            return False
        with opened_folder(Path(copy)) as kept, opened_folder(top) as at:
            return restore_copy(entry, kept, top, at, at, ())
