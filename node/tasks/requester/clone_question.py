"""Collects the files, machines and ports that the questions about a clone name, and stores the answers."""

from __future__ import annotations

import os
import sys
from collections import Counter
from collections.abc import Collection, Sequence
from contextlib import suppress
from pathlib import Path, PurePath

import trio
from trio.to_thread import run_sync

from mesh.base.errors import MeshError, Usage
from mesh.base.names import NodeId, base32
from mesh.base.ports import Member
from mesh.base.printable import escaped_exactly
from node.base.config.sandbox_paths import is_below
from node.base.git.repository import Repository, find_repository
from node.base.messages.access import REACHED_PORTS_MAX
from node.base.messages.tasks import ONLY_LOOK
from node.base.system.files import read_plain
from node.tasks.environment.detect import upwards
from node.tasks.environment.services import SERVICE_FILES, service_ports_untrusted
from node.tasks.requester.clone_answer import (
    agreed_paths,
    all_declined,
    awaits_failure,
    folder_answer,
    kept_paths,
    store_file_answer,
    store_folder_answer,
    store_kept,
    unasked,
    usable_paths,
)
from node.tasks.requester.extra_files import checked_names
from node.tasks.requester.extra_listing import Listing
from node.tasks.requester.folder_notes import first_sent
from node.tasks.requester.ignored_here import OfferedPath, artifact_test, list_ignored, settings_first
from node.tasks.requester.path_dependencies import find_dependencies
from node.tasks.requester.placement import answer_s, request_capacity
from node.tasks.requester.sent_list import fold_paths
from node.tasks.requester.tracked_files import tracked_lister
from node.tasks.requester.whole_folder import (
    DECLINED,
    FOLDER_BYTES_MAX,
    Part,
    WholeFolder,
    choose_parts,
    find_clashing,
    find_parts,
)
from node.tasks.requester.withheld_copies import SECRET
from node.tasks.state.context import TaskContext

OFFERS_MAX = 12
"""Secrets and local packages that the questions of one run offer; others are named, and need ``--with``."""
AGREED_MAX = 24
"""Paths of a clone beyond which none is offered, which leaves room for those of ``--with``."""
_SETTINGS_BYTES_MAX = 256 << 10


def takes_folder(member: Member | None) -> bool:
    """Check for one of the owner's lasting members, which can get a folder as it is."""
    if member is None or not (member.is_in_fleet and "member" in member.roles):
        return False
    return not member.is_ephemeral


async def search_folder(
    context: TaskContext, repository: Repository, ignored: Sequence[str], sent: Collection[str]
) -> list[Part]:
    """Search the ignored files of a work tree, but for those that are sent by their names or were declined."""
    if not ignored or not _can_be_sent(context, repository.top, "."):
        return []
    declined = all_declined(context.store, repository)
    return await run_sync(find_parts, repository.top, ignored, sent, declined, tracked_lister(context, repository))


async def folder_for(
    context: TaskContext, worker: NodeId, parts: list[Part], artifacts: Sequence[str] = (), start: bytes = b""
) -> WholeFolder:
    """Choose what one machine gets of some parts, for a command that starts in a folder and returns some files."""
    is_same = not any(part.native for part in parts) or await _has_this_system(context, worker)
    if clashing := find_clashing(parts):
        await _has_this_system(context, worker)
    if context.platforms.get(worker, "").startswith("linux"):
        clashing = set()
    return choose_parts(
        parts, is_same_system=is_same, is_rebuilt=artifact_test({}, artifacts, start), clashing=clashing
    )


async def _has_this_system(context: TaskContext, worker: NodeId) -> bool:
    """Ask a machine once for its system and processor. One that does not answer may have others."""
    member = context.directory.member(worker)
    if member is not None and worker not in context.platforms:
        with trio.move_on_after(answer_s(member)), suppress(MeshError):
            if platform := (await request_capacity(context, worker, ONLY_LOOK)).platform:
                context.platforms[worker] = platform
    system = "macos" if sys.platform == "darwin" else sys.platform
    return context.platforms.get(worker) == f"{system}-{os.uname().machine}"


async def offers_json(
    context: TaskContext, cwd: Path, typed: Sequence[str], *, with_folder: bool, is_first: bool, has_failed: bool
) -> dict[str, object]:
    """List what the questions in a folder offer.

    Args:
        context: Shared dependencies of the task code.
        cwd: The folder.
        typed: The command's paths of ``--with``.
        with_folder: They are for a typed run, which can get the folder as it is.
        is_first: They are for the clone's first question, and not for a later one.
        has_failed: A run has failed. Only then is the folder offered to a clone that has answered the old list.
    """
    repository = await find_repository(context.own_git, cwd)
    is_waiting = repository is not None and awaits_failure(context.store, repository)
    if repository is None or (has_failed and not is_waiting):
        return {"paths": [], "ports": [], "folder": None}
    top = repository.top
    parts = await _unsent(context, repository, checked_names(context, top, cwd, typed))
    dependencies = await find_dependencies(context.own_git, top) if is_first else []
    offers = await new_offers(context, repository, parts, dependencies)
    return {
        "paths": [{"path": offer.path, "kind": offer.kind, "bytes": offer.size_bytes} for offer in offers],
        "ports": await run_sync(_find_ports, top, cwd, offers) if is_first else [],
        "folder": _folder_json(context, repository, parts) if with_folder and has_failed == is_waiting else None,
    }


def _folder_json(context: TaskContext, repository: Repository, parts: list[Part]) -> dict[str, object] | None:
    """Describe the most that a machine can get, and the machines that no question has named yet."""
    own = filter(takes_folder, context.directory.members())
    named = [member for member in own if folder_answer(context.store, repository, member.node) is None]
    folder = choose_parts(parts, is_same_system=True, is_rebuilt=lambda path: False)
    if not (named and (folder.parts or DECLINED in folder.left_out.values())):
        return None
    sizes = Counter[str]()
    for part in folder.parts:
        sizes[part.root if part.root.endswith("/") else part.root[: part.root.rfind("/") + 1]] += part.size_bytes
    return {
        "files": len(folder.files),
        "bytes": sizes.total(),
        "largest": [{"path": path, "bytes": size_bytes} for path, size_bytes in sizes.most_common(4) if path][:3],
        "paths": fold_paths(folder.files),
        "kept": kept_paths(context.store, repository),
        "machines": {base32(member.node): member.unique_name for member in named},
    }


async def store_sent(
    context: TaskContext,
    cwd: Path,
    typed: Sequence[str],
    agreed: Sequence[str],
    workers: Sequence[NodeId] | None,
    toggled: Sequence[str] = (),
) -> Repository | None:
    """Store a person's yes to some paths from the top of a clone; its other secrets are not offered again.

    With ``workers``, the answer is about the folder instead: a yes for these machines, or without any a no.
    The ``toggled`` paths are kept out of that folder from now on, or are no longer.

    Returns:
        The repository, if the answer declines files that may have been sent.
    """
    repository = await find_repository(context.own_git, cwd)
    if repository is None:
        raise Usage("this folder is not in a git repository")
    names = checked_names(context, repository.top, repository.top, agreed)
    before = set(kept_paths(context.store, repository))
    kept = before ^ {await _checked_choice(context, repository, path, before) for path in toggled}
    if kept != before:
        await store_kept(context.store, repository, kept)
    parts = await _unsent(context, repository, checked_names(context, repository.top, cwd, typed))
    if workers is None:
        await store_file_answer(context.store, repository, names, _secrets(parts))
        return None
    await store_folder_answer(context.store, repository, workers)
    await first_sent(context.store, repository, parts)  # The question has counted them.
    if kept - before or not workers:
        return repository
    return None


async def _checked_choice(context: TaskContext, repository: Repository, typed: str, kept: Collection[str]) -> str:
    """Return a path that a person has typed as one from the top; raises Usage unless it has ignored files."""
    path = str(PurePath(typed))
    if path in kept:
        return path
    ignored = await list_ignored(context.own_git, context.own_git, repository.top)
    is_ignored = any(is_below(path, root.rstrip("/")) or is_below(root, path) for root in ignored)
    if ".." in path.split("/") or not (
        is_ignored and await trio.to_thread.run_sync(os.path.lexists, repository.top / path)
    ):
        raise Usage(f"{escaped_exactly(typed)} is no ignored path", hint="type it as it is listed")
    return path


async def _unsent(context: TaskContext, repository: Repository, sent: Collection[str]) -> list[Part]:
    listed = await list_ignored(context.own_git, context.own_git, repository.top)
    return await search_folder(context, repository, listed, [*sent, *agreed_paths(context.store, repository)])


def _secrets(parts: Sequence[Part]) -> list[str]:
    paths = (path.removesuffix("/") for part in parts for path, why in part.left_out.items() if why == SECRET)
    return sorted(paths, key=settings_first)


async def new_offers(
    context: TaskContext, repository: Repository, parts: Sequence[Part], dependencies: Sequence[OfferedPath] = ()
) -> list[OfferedPath]:
    """Choose the local packages, and the secrets that nobody was asked about, as far as an answer has room."""
    secrets = unasked(context.store, repository, _secrets(parts))
    if not (secrets or dependencies):
        return []
    room = min(OFFERS_MAX, AGREED_MAX - len(agreed_paths(context.store, repository)))
    offers = list(dependencies)
    for path in secrets[:OFFERS_MAX]:
        with suppress(MeshError, OSError):
            listing = Listing(repository.top)
            await listing.add(context.own_git, path)
            if listing.size_bytes <= FOLDER_BYTES_MAX:
                offers.append(OfferedPath(path, "secret", listing.size_bytes))
    return [offer for offer in offers if _can_be_sent(context, repository.top, offer.path)][: max(0, room)]


def _can_be_sent(context: TaskContext, top: Path, path: str) -> bool:
    """Check that a yes would neither send a link's target nor make every later task fail."""
    try:
        return bool(checked_names(context, top, top, usable_paths(top, [path])[0]))
    except MeshError:
        return False


def _find_ports(top: Path, cwd: Path, offers: Sequence[OfferedPath]) -> list[int]:
    folders = {"", *(os.path.dirname(offer.path) for offer in offers if offer.kind == "secret")}
    if cwd.resolve().is_relative_to(top):
        folders.update(upwards(os.path.relpath(cwd.resolve(), top)))
    files = {top / folder / name for folder in folders for name in SERVICE_FILES}
    contents = {file: read_plain(file, _SETTINGS_BYTES_MAX, follow=True) or b"" for file in files}
    own = {file: one for file, one in contents.items() if file.suffix not in (".example", ".yml", ".yaml")}
    ports: set[int] = set()
    for file, content in contents.items():
        ports |= service_ports_untrusted(content, () if file in own else own.values())
    return sorted(ports)[:REACHED_PORTS_MAX]
