"""Collects the files and ports that the questions about a clone name."""

from __future__ import annotations

import os
from collections import Counter, defaultdict
from collections.abc import Collection, Sequence
from pathlib import Path

from trio.to_thread import run_sync

from mesh.base.errors import MeshError, Usage
from node.base.git.repository import Repository, find_repository
from node.base.messages.access import REACHED_PORTS_MAX
from node.base.messages.extra_files import EXTRA_BYTES_MAX
from node.base.system.files import read_plain
from node.tasks.environment.detect import upwards
from node.tasks.environment.services import SERVICE_FILES, service_ports_untrusted
from node.tasks.requester.clone_answer import agreed_paths, store_file_answer, unasked, usable_paths
from node.tasks.requester.extra_files import checked_names
from node.tasks.requester.ignored_here import (
    OfferedPath,
    choose_offers,
    find_unsent,
    list_ignored,
    looks_like_settings,
    without_artifacts,
)
from node.tasks.requester.path_dependencies import find_dependencies, find_ignored_packages
from node.tasks.state.context import TaskContext
from node.tasks.state.differences import Files
from node.tasks.state.left_output import parents
from node.undo.build_output import TOOL_FOLDERS

OFFERS_MAX = 12
"""Paths that one question offers; others are named, and need ``--with``."""
SECRETS_MAX = 4
"""Of these, the paths that look secret, each of which has a question of its own."""
AGREED_MAX = 24
"""Paths of a clone beyond which none is offered, which leaves room for those of ``--with``."""
_SETTINGS_BYTES_MAX = 256 << 10


async def offers_json(
    context: TaskContext, cwd: Path, typed: Sequence[str], artifacts: Sequence[str], *, is_first: bool
) -> dict[str, object]:
    """List the unsent files and the local ports that commands in a folder may need; others need their flags.

    Args:
        context: Shared dependencies of the task code.
        cwd: The folder.
        typed: The command's paths of ``--with``.
        artifacts: Its patterns of ``--artifact``.
        is_first: They are for the clone's question, and not for a later one about new ignored files.
    """
    repository = await find_repository(context.own_git, cwd)
    if repository is None:
        return {"paths": [], "ports": []}
    top = repository.top
    start = os.fsencode(await run_sync(lambda: os.path.relpath(cwd.resolve(), top)))
    unsent, packages = await _unsent(context, repository, checked_names(context, top, cwd, typed))
    dependencies = await find_dependencies(context.own_git, top) if is_first else []
    offers = await new_offers(context, repository, without_artifacts(unsent, artifacts, start), dependencies + packages)
    paths = [{"path": offer.path, "kind": offer.kind, "bytes": offer.size_bytes} for offer in offers]
    if not is_first:
        return {"paths": paths, "ports": []}
    return {"paths": paths, "ports": await run_sync(_find_ports, top, cwd, offers)}


async def store_sent(context: TaskContext, cwd: Path, typed: Sequence[str], agreed: Sequence[str]) -> None:
    """Store a person's yes to some paths from the top of a clone; its other ignored files are not offered again."""
    repository = await find_repository(context.own_git, cwd)
    if repository is None:
        raise Usage("this folder is not in a git repository")
    names = checked_names(context, repository.top, repository.top, agreed)
    unsent, packages = await _unsent(context, repository, checked_names(context, repository.top, cwd, typed))
    await store_file_answer(
        context.store, repository, names, [offer.path for offer in packages + choose_offers(unsent)]
    )


async def _unsent(
    context: TaskContext, repository: Repository, sent: Collection[str]
) -> tuple[Files, list[OfferedPath]]:
    listed = await list_ignored(context.own_git, context.own_git, repository.top)
    names = [*sent, *agreed_paths(context.store, repository)]
    unsent = await find_unsent(repository.top, listed, context.ignored_hashes, names)
    return unsent, await new_packages(context, repository, listed, names)


async def new_packages(
    context: TaskContext, repository: Repository, ignored: Sequence[str], sent: Collection[str]
) -> list[OfferedPath]:
    """Find the packages among the ignored paths that are not sent, and that nobody was asked about."""
    folders = {path[:-1] for path in ignored if path.endswith("/") and os.path.basename(path[:-1]) not in TOOL_FOLDERS}
    covering = {*folders, *sent}
    unsent = [path for path in sorted(folders) if path not in sent and covering.isdisjoint((".", *parents(path)))]
    new = unasked(context.store, repository, unsent)
    return await find_ignored_packages(context.own_git, repository.top, new) if new else []


async def new_offers(
    context: TaskContext, repository: Repository, unsent: Files, dependencies: Sequence[OfferedPath] = ()
) -> list[OfferedPath]:
    """Choose the paths of one question: those that nobody was asked about, as far as they fit the limits together."""
    candidates = {offer.path: offer for offer in choose_offers(unsent)}
    for offer in dependencies:
        candidates.pop(offer.path, None)
    new = [*dependencies, *(candidates[path] for path in unasked(context.store, repository, candidates))]
    room = min(OFFERS_MAX, AGREED_MAX - len(agreed_paths(context.store, repository))) if new else 0
    groups = [group for group in _whole_builds(new, unsent) if len(group) <= room] if room > 0 else []
    return await run_sync(_fitting, context, repository.top, groups, room) if groups else []


def _whole_builds(offers: Sequence[OfferedPath], unsent: Files) -> list[list[OfferedPath]]:
    """Group the paths that are offered all or none, secrets first: folders of one name, and files of one type."""
    builds = {root.removesuffix("/"): _build_of(root) for root in {file.root for file in unsent.values()}}
    counts = Counter(builds.values())
    groups = defaultdict[str, list[OfferedPath]](list)
    for offer in offers:
        if offer.kind != "secret":
            groups[builds.get(offer.path, offer.path)].append(offer)
    whole = [[offer] for offer in offers if offer.kind == "secret"][:SECRETS_MAX]
    for build, group in groups.items():
        # A few files of one type need not belong together, so a no to one does not rule out the next.
        if counts[build] <= (len(group) if build.endswith("/") else OFFERS_MAX):
            whole.append(group)
    return whole


def _build_of(root: str) -> str:
    if root.endswith("/"):
        return os.path.basename(root[:-1]) + "/"
    suffix = os.path.splitext(root)[1]
    return f"*{suffix}" if suffix and not looks_like_settings(root) else root


def _fitting(context: TaskContext, top: Path, groups: Sequence[list[OfferedPath]], room: int) -> list[OfferedPath]:
    offers: list[OfferedPath] = []
    for group in groups:
        more = [*offers, *group]
        if len(more) > room or sum(offer.size_bytes for offer in more) > EXTRA_BYTES_MAX:
            continue
        if all(_can_be_sent(context, top, offer.path) for offer in group):
            offers = more
    return offers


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
