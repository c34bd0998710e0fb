"""Prepares the files of ``--with`` for a new task: checks the paths, and stores what the tree does not have."""

from __future__ import annotations

import os
import shlex
import stat
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

import trio

from mesh.base.crypto import digest
from mesh.base.errors import Refused, Usage
from mesh.base.names import NodeId, TaskId
from mesh.base.printable import escaped_exactly
from node.base.agents.config import is_plain_path
from node.base.config.sandbox_paths import is_below
from node.base.git.command import Git, GitFailed, last_line
from node.base.git.plain_folder import commit_folder, list_unignored, make_private_repository
from node.base.git.repository import Repository, find_repository
from node.base.git.snapshot import PATHSPECS_MAX, Snapshot
from node.base.git.tree_check import is_git_name
from node.base.git.unpack import list_tree
from node.base.git.untracked import AS_CHOSEN, Choice, check_new_untracked
from node.base.messages.agent_config import ATTACHED_BYTES_MAX, ConfigFile
from node.base.messages.extra_files import EXTRA_PATH_BYTES_MAX, EXTRA_PATHS_MAX, ExtraFiles, some_paths
from node.base.operations.questions import Answers
from node.tasks.requester.files.clone_answer import load_answer
from node.tasks.requester.files.extra_listing import Listing
from node.tasks.requester.files.extra_store import find_stored, store_files
from node.tasks.requester.files.ignored_here import has_secret_name
from node.tasks.requester.files.sent_files import SentFiles
from node.tasks.state.context import TaskContext
from node.tasks.state.left_output import parents
from node.tasks.state.task import REQUESTED, Key


async def open_plain_folder(
    context: TaskContext,
    cwd: Path,
    typed: Sequence[str],
    list_needing_consent: Callable[[Repository, list[str]], Awaitable[set[str]]],
) -> Repository:
    """Record a folder without git in its private repository: the outermost named one that contains ``cwd``.

    The files that ``list_needing_consent`` selects stay untracked, so that the snapshot asks about them.

    Raises:
        Usage: No such folder is named.
        Refused: It is too large, or cannot be read.
    """
    top = _outermost_folder(cwd, typed)
    _check_safe_to_send(context, top, str(top))
    source = source_of(context, top)
    git_dir = context.private_repository(source)
    git, listing = context.own_git.for_folder(top, git_dir), Listing(top)
    async with context.locks.hold(Key(REQUESTED, context.me, TaskId(source), 1)):
        with _errors_as_refusals(), context.mirrors.keeping(git_dir):
            make_private_repository(git_dir)
            await trio.to_thread.run_sync(listing.add_files, await list_unignored(git, top, git_dir))
            if (repository := await find_repository(git, top)) is None:
                raise Refused("the index of this folder is damaged", reason="git", hint=f"delete {git_dir}")
            # The id keeps the worker's mirror and caches apart from those of a repository with the same name.
            repository = replace(repository, repository_id=source)
            needs_consent = await list_needing_consent(repository, list(listing.files))
            head = await commit_folder(git, repository, listing.files.keys() - needs_consent)
    return replace(repository, head=head)


async def find_plain_folder(context: TaskContext, cwd: Path) -> Repository | None:
    """Find the private repository of a folder around ``cwd`` that a task was sent from."""
    real = Path(await trio.Path(cwd).resolve())
    for top in (real, *real.parents):
        source = source_of(context, top)
        git_dir = context.private_repository(source)
        if git_dir.exists() and (repository := await find_repository(context.own_git.for_folder(top, git_dir), top)):
            return replace(repository, repository_id=source)
    return None


def git_for(context: TaskContext, repository: Repository) -> Git:
    """Return the git that works in a repository, which may be the private one of a folder."""
    if is_plain_folder(context, repository):
        return context.own_git.for_folder(repository.top, repository.git_dir)
    return context.own_git


def checked_names(context: TaskContext, top: Path, cwd: Path, typed: Sequence[str]) -> list[str]:
    """Convert the paths of ``--with`` into paths from the top of the tree; raises Usage for one that cannot be sent."""
    names = sorted({_checked_name(context, top, cwd, path) for path in typed})
    if len(names) > EXTRA_PATHS_MAX:
        raise Usage(f"--with takes at most {EXTRA_PATHS_MAX} paths", hint="name a folder that contains them")
    return names


def beyond_tree(context: TaskContext, repository: Repository, names: Sequence[str]) -> list[str]:
    """Drop ``.`` from the paths of a folder without git, since that folder is sent as the tree."""
    return [name for name in names if not (name == "." and is_plain_folder(context, repository))]


def split_attached(
    context: TaskContext, top: Path | None, cwd: Path, typed: Sequence[str]
) -> tuple[tuple[str, ...], list[ConfigFile]]:
    """Read the files of an agent's ``--with`` that lie neither in nor beside the tree; returns the other paths first.

    Raises:
        Usage, Refused: They are too many or too large, or cannot be read.
    """
    others, left_bytes = [], ATTACHED_BYTES_MAX
    attached: dict[str, ConfigFile] = {}
    for argument in dict.fromkeys(typed):
        place = Path(os.path.normpath(cwd.resolve() / argument))
        if not os.path.isfile(place) or (
            top and any(folder.resolve() in (top, top.parent) for folder in place.parents)
        ):
            others.append(argument)
            continue
        shown = escaped_exactly(shlex.quote(argument))
        _check_safe_to_send(context, place, shown)
        if not is_plain_path(name := place.name):
            raise Usage(f"--with {shown}: its name is not plain text", hint="rename it")
        with _errors_as_refusals(), place.open("rb") as file:
            data = file.read(left_bytes + 1)
        left_bytes -= len(data)
        if left_bytes < 0 or len(attached) == EXTRA_PATHS_MAX:
            limit = f"{EXTRA_PATHS_MAX} files with {ATTACHED_BYTES_MAX >> 20} MiB"
            message = f"--with sends at most {limit} from outside the tree, and with {shown} it is more"
            raise Refused(message, reason="limit", hint="move it into an ignored folder of the tree")
        while name.casefold() in attached:
            name = f"{len(attached) + 1}-{name}"
        attached[name.casefold()] = ConfigFile(name, data)
    return tuple(others), list(attached.values())


async def prepare_extra_files(
    context: TaskContext,
    snapshot: Snapshot,
    names: Sequence[str],
    folder: Path,
    *,
    yes: bool,
    answers: Answers,
    worker: NodeId,
    agreed: Collection[str],
    choose: Callable[[list[str], Collection[str]], Awaitable[Choice]],
    of_folder: Mapping[str, os.stat_result] | None = None,
) -> tuple[ExtraFiles, dict[str, os.stat_result], list[str], Choice]:
    """Store the files of ``--with``; returns their part of the offer, their states, notes, and which are private.

    Args:
        context: Shared dependencies of the task code.
        snapshot: The task's tree.
        names: From :func:`checked_names`.
        folder: The task's folder, with the snapshot.
        yes: Many or large untracked files of sibling repositories are sent without asking.
        answers: The caller's answers about them.
        worker: The machine that gets them.
        agreed: Those of the names that only the clone's answer sends.
        choose: Decides on some files, given those that are decrypted or hidden from git.
        of_folder: The ignored files of a folder that is sent as it is, or None.

    Raises:
        Usage, Refused: The files are too large, need a yes, or cannot be read or stored.
    """
    repository, tree, sent = snapshot.repository, snapshot.commit, folder / "sent"
    is_plain, git = is_plain_folder(context, repository), context.isolated_git
    all_names = [*names, "."] if of_folder is not None else names
    lasting = tuple(number for number, name in enumerate(all_names) if name in agreed or name not in names)
    extra = ExtraFiles(tuple(map(os.fsencode, all_names)), source_of(context, repository.top), is_plain_folder=is_plain)
    extra = replace(extra, lasting=lasting, is_whole=of_folder is not None)
    names = beyond_tree(context, repository, names)
    with _errors_as_refusals():
        tops = {name.partition("/")[0] for name in names} - {".."}
        in_tree = await (_list_sources(context, snapshot, git, sent) if of_folder else list_tree(git, sent, tree, tops))
        listing = Listing(repository.top, in_tree)
        for name in names:
            _check_no_link_in_the_way(listing, name)
            await listing.add(context.own_git, name)
        typed = set(names).difference(agreed)
        declined = _withhold_declined(listing, typed, set(load_answer(context.store, repository).withheld))
        choice = await _withhold_private(listing, snapshot, choose)
        optional = {path: state for path, state in (of_folder or {}).items() if path not in in_tree}
        listing.files |= optional
        listing.optional = set(optional)
        notes = list(_notes(extra, listing))
        if any(map(_may_be_built, listing.files)):
            sources = in_tree if of_folder else await _list_sources(context, snapshot, git, sent)
            listing.sources = sources.values()
            extra = replace(extra, has_times=True)
        if listing.files:
            place = context.mirrors.for_extra_files(context.directory.me.owner, b"", extra.source)
            async with context.mirrors.holding(place, context.trees_in_use, sha256=False) as mirror:
                if mirror is None:
                    hint = "try again when the tasks that use it have ended: hivemesh task list"
                    raise Refused("the stored copy of the files of --with is damaged", reason="git", hint=hint)
                if not yes:
                    find_received = partial(
                        SentFiles(context, worker, "", repository.top).in_extra_files, mirror.folder
                    )
                    untracked = tuple(file for file in listing.untracked if file.path in listing.files)
                    await check_new_untracked(untracked, find_received, answers)
                stored = await trio.to_thread.run_sync(find_stored, mirror, listing, extra.names)
                commit, changed_times = stored or (await store_files(git, mirror, listing, extra.names, folder), b"")
                extra = replace(extra, commit=commit, changed_times=changed_times)
        withheld = dict.fromkeys(declined, f"{AS_CHOSEN}; --with must name it") | choice.withheld
        withheld |= dict.fromkeys(listing.optional.difference(listing.files), "a program is writing it")
        return extra, listing.files, notes, replace(choice, withheld=withheld)


async def _list_sources(context: TaskContext, snapshot: Snapshot, git: Git, sent: Path) -> dict[str, str]:
    """Return the line for TIMES of each file of a tree. While the indexes are unchanged, only edits are read."""
    key, unsure = (snapshot.repository.top, snapshot.indexes_ns), set(map(os.fsdecode, snapshot.unsure))
    were_unsure, lines = context.source_times.get(key, ({"."}, {}))
    paths = unsure | were_unsure
    listed = await list_tree(git, sent, snapshot.commit, ["."] if len(paths) > PATHSPECS_MAX else paths)
    fresh = await trio.to_thread.run_sync(Listing(snapshot.repository.top).read_times, listed)
    # An edited file keeps its place, so that the other files of TIMES stay the same.
    lines = {path: line for path, line in (lines | fresh).items() if path in fresh or path not in paths}
    context.source_times.clear()
    context.source_times[key] = unsure, lines
    return lines


def _may_be_built(path: str) -> bool:
    return not (path.endswith((".log", ".db", ".sqlite", ".sqlite3")) or has_secret_name(path))


async def list_again(context: TaskContext, top: Path, extra: ExtraFiles | None) -> list[str]:
    """Expand the ``--with`` paths of an earlier task into the files that they contain now."""
    listing = Listing(top)
    for name in extra.names if extra else ():
        if not name.startswith("../"):
            with suppress(OSError, Refused):
                await listing.add(context.own_git, name)
    return list(listing.files)


def _withhold_declined(listing: Listing, typed: set[str], declined: set[str]) -> list[str]:
    """Remove declined files, unless ``--with`` names them more specifically; returns those in a named folder."""
    withheld = []
    for path in sorted(listing.files) if declined else ():
        around = (path, *parents(path), ".")
        nearest = next((candidate for candidate in around if candidate in typed or candidate in declined), None)
        if nearest is not None and nearest not in typed:
            del listing.files[path]
            if not typed.isdisjoint(around):
                withheld.append(path)
    return withheld


async def _withhold_private(
    listing: Listing, snapshot: Snapshot, choose: Callable[[list[str], Collection[str]], Awaitable[Choice]]
) -> Choice:
    """Remove the private files that are not approved, and those that the snapshot has withheld."""
    for path in snapshot.withheld:
        listing.files.pop(path, None)
    paths = [path for path, state in listing.files.items() if stat.S_ISREG(state.st_mode)]
    unrecorded = listing.unrecorded.intersection(paths)
    uncommitted = [path for path in paths if path not in listing.tracked]
    if not (uncommitted or unrecorded):
        return Choice()
    choice = await choose(uncommitted, sorted(unrecorded))
    for path in choice.withheld:
        del listing.files[path]
    return choice


def _notes(extra: ExtraFiles, listing: Listing) -> Iterator[str]:
    if siblings := [f"../{name}" for name in extra.siblings]:
        yield f"sent without git history, and changes do not come back: {some_paths(siblings)}"
    if skipped := [path for path in listing.skipped if not path.endswith("__pycache__")]:
        yield f"--with leaves out what works only on this machine: {some_paths(skipped)}"
    links = (path for path, found in listing.files.items() if stat.S_ISLNK(found.st_mode))
    if leaving := [path for path in links if _leads_outside(listing.top, path, extra.names)]:
        yield f"links are sent without their targets, unless --with names them: {some_paths(leaving)}"


def _leads_outside(top: Path, link: str, names: Sequence[str]) -> bool:
    target = os.path.normpath(os.path.join(os.path.dirname(link), os.readlink(top / link)))
    return target.startswith(("/", "../")) and not any(is_below(target, name) for name in names)


def source_of(context: TaskContext, top: Path) -> bytes:
    """Return an id for a work tree that does not reveal its path."""
    return digest(os.fsencode(top), size=16, key=context.signing_key.seed, person=b"hivemesh-with")


def is_plain_folder(context: TaskContext, repository: Repository) -> bool:
    """Check for the private repository of a folder without git."""
    return repository.repository_id == source_of(context, repository.top)


def _outermost_folder(cwd: Path, typed: Sequence[str]) -> Path:
    named = (Path(os.path.realpath(cwd / path)) for path in typed if path and "\0" not in path)
    if around := [folder for folder in named if cwd.resolve().is_relative_to(folder)]:
        return min(around)
    raise Usage("this folder is not in a git repository, so --with must name it too", hint="add --with .")


def _checked_name(context: TaskContext, top: Path, cwd: Path, typed: str) -> str:
    shown = escaped_exactly(shlex.quote(typed[:EXTRA_PATH_BYTES_MAX]))
    place = Path(os.path.normpath(cwd.resolve() / typed))
    if not typed or not (os.path.isfile(place) or os.path.isdir(place)):
        raise Usage(f"--with {shown}: there is no such file or folder", hint="give its path from the current folder")
    # An absolute path may reach the tree, or the folder above it, through a link.
    for base in (top, top.parent):
        if same := [ancestor for ancestor in (place, *place.parents) if ancestor.resolve() == base]:
            place = base / place.relative_to(same[-1])
            break
    name = os.path.relpath(place, top)
    if name == ".." or is_below(name, "../.."):
        raise Usage(
            f"--with {shown}: only paths in or beside {escaped_exactly(top.name)} can be sent",
            hint="name an ignored link to it, or use a path on that machine with run --as-me",
        )
    if any(map(is_git_name, os.fsencode(name).split(b"/"))):
        raise Usage(f"--with {shown}: git's own files are not sent", hint="--keep-dirty sends the branch and the index")
    if len(os.fsencode(name)) > EXTRA_PATH_BYTES_MAX:
        raise Usage(f"a path of --with is longer than {EXTRA_PATH_BYTES_MAX} bytes", hint="name a folder above it")
    _check_safe_to_send(context, place, shown)
    return name


def _check_safe_to_send(context: TaskContext, place: Path, shown: str) -> None:
    real, data = os.path.realpath(place), os.path.realpath(context.folder.parent)
    if is_below(os.path.realpath(context.shell.home), real):
        raise Usage(f"--with {shown} would send your whole home folder", hint="name the project's folder")
    if is_below(data, real) or is_below(real, f"{data}/identity"):
        raise Usage(f"--with {shown} would send HiveMesh's own keys", hint="name the project's folder")


def _check_no_link_in_the_way(listing: Listing, name: str) -> None:
    """Let a named link stand for its target; refuse a path that is, or lies below, a link that git sends."""
    for path in (name, *map(str, Path(name).parents[:-1])):
        if os.path.islink(listing.top / path):
            listing.files.pop(path, None)
            if path in listing.in_tree:
                hint = "name its target, or take it out of git and add it to .gitignore without a final /"
                raise Usage(f"--with: {escaped_exactly(path)} is a link that git sends as a link", hint=hint)


@contextmanager
def _errors_as_refusals() -> Iterator[None]:
    try:
        yield
    except GitFailed as failed:
        raise Refused(f"git cannot store the files of --with: {last_line(failed.text)}", reason="git") from failed
    except OSError as error:
        name = escaped_exactly(os.fsdecode(error.filename or "a file"))
        raise Refused(f"--with cannot send {name}: {error.strerror}", reason="path") from error
