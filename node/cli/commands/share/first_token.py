"""What ``share add --outsider`` offers on a terminal: the index and the server that the link needs."""

from __future__ import annotations

from pathlib import Path

from mesh.base.errors import MeshError, Refused, Usage
from node.base.projects.owners import named_tree
from node.base.projects.work_tree import working_folder
from node.cli.commands.share.index.build import branch_name, build_for_link
from node.cli.commands.share.index.local_grants import publication_of
from node.cli.commands.share.index.start_server import (
    Place,
    ask_place,
    best_host,
    is_server_on,
    offer_move,
    start_server,
)
from node.cli.commands.share.link_checks import describe_index, name_readers, name_served
from node.cli.console import Console, shown
from node.machines.query_server.places import free_port
from query.indexing.build import preview_files
from query.indexing.git_source import commit_of, git_folder_of, head_branch, locate, pushed_branch
from query.indexing.head import read_head, read_meta
from query.indexing.project_files import ProjectFiles
from query.search.index import IndexMeta, index_path

_FOLLOW = "follow"


def describe_link(console: Console, project: str, *, needs_index: bool) -> str | None:
    """Say what a link will serve; returns the repository, if the index is still to be built.

    Raises:
        Usage: There is no index, and the command does not run in the project.
    """
    tree = named_tree(working_folder(), project) if needs_index else None
    if needs_index and tree is None:
        raise Usage(f"{project} has no index yet", hint=f"run this in the repository of {project}")
    if tree is not None:
        root, git = locate(Path(tree.top))
        if commit := commit_of(git):
            files = ProjectFiles(console.home.index_dir, project)
            name_served(console, preview_files(git, files, IndexMeta(project, commit, str(root), 0)))
    console.warn(
        f"With the link, anyone can read the committed documents, doc comments and public signatures of "
        f"{shown(project)}, but no other code."
    )
    return tree.top if tree else None


def prepare(console: Console, project: str, *, wants_index: bool, wants_server: bool, self_signed: bool) -> None:
    """Build the index and start the server, where they are wanted and missing, after the person's yes.

    Raises:
        Refused: The answer was no.
        Usage: There is no index, and the command does not run in the project.
        OurFault: The server did not start.
    """
    published = publication_of(console, project)
    has_index = index_path(console.home.index_dir, project).exists()
    needs_index = wants_index and not has_index and not published
    needs_server = wants_server and not is_server_on(console) and not (published and published.state == "published")
    if not needs_index and not needs_server:
        return
    root = describe_link(console, project, needs_index=needs_index)
    place = ask_place(console, Place(best_host(), free_port())) if needs_server else None
    is_agreed = place is not None if needs_server else console.ask("Share them?")
    if not is_agreed:
        raise Refused("nothing was shared", reason="declined")
    if root is not None:
        build_for_link(console, Path(root), project)
    if place is not None:
        start_server(console, place, self_signed=self_signed)


def offer_updates(console: Console, project: str, *, wants_index: bool, wants_server: bool) -> None:
    """Offer to rebuild an outdated index, and to move a server that has lost its address."""
    if console.yes:  # A private branch may be checked out, and the new network may be a public one.
        return
    if wants_index and index_path(console.home.index_dir, project).exists():
        _offer_rebuild(console, project)
    if wants_server and not publication_of(console, project):
        offer_move(console)


def offer_following(console: Console, project: str) -> None:
    """Ask once whether the index is to follow its branch as that is pushed, if that branch is checked out."""
    files = ProjectFiles(console.home.index_dir, project)
    if not console.asks_person() or files.follow.exists() or files.was_offered([_FOLLOW]):
        return
    try:
        meta = read_meta(files.index_dir, project)
        git = git_folder_of(Path(meta.repository))
        branch = head_branch(git) if git else None
        pushed = pushed_branch(git, branch) if git and branch == files.indexed_branch(meta.commit) else None
    except MeshError:
        return  # There is no index, or the link's own check names the fault.
    if pushed is None:
        return
    name_readers(console, project, "the pushed text")
    if console.ask(f"Publish every push to {branch_name(pushed)} from now on? If not, you approve each update."):
        build_for_link(console, Path(meta.repository), project, follow_pushed=True)
    files.store_offered([_FOLLOW])


def _offer_rebuild(console: Console, project: str) -> None:
    index_dir = console.home.index_dir
    try:
        meta = read_meta(index_dir, project)
        root = Path(meta.repository)
        git = git_folder_of(root)
        if git is None:
            return
        branch, stamp = read_head(root, git, ProjectFiles(index_dir, project).followed_branch(meta.repository))
    except MeshError as error:
        console.warn(f"warning: {shown(error.message)}")
        return
    if stamp.commit in ("", meta.commit):
        return
    console.warn(f"{project} has changed since {describe_index(console, meta)}.")
    if console.ask(f"Rebuild the index first, from {branch_name(branch or 'HEAD')} at {stamp.commit[:12]}?"):
        build_for_link(console, root, project)
