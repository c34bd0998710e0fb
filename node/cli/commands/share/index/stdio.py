"""``share index stdio``: serves the index of one project to an MCP client on this machine."""

from __future__ import annotations

import argparse
import os
import sys
from contextlib import ExitStack, closing, suppress
from functools import cache
from pathlib import Path

from mesh.base.errors import MeshError, Usage
from mesh.base.names import typed_project
from node.base.config.project_names import present_name
from node.cli.console import Console


def add_to(inner: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Declare ``share index stdio`` and its arguments."""
    stdio = inner.add_parser("stdio")
    stdio.add_argument(
        "project",
        metavar="PROJECT",
        nargs="?",
        help="name of an indexed project; default: that of the current repository",
    )
    stdio.set_defaults(act=_stdio)


def _stdio(arguments: argparse.Namespace, console: Console) -> int:
    # The protocol gets stdout for itself. Whatever a library, a child or the report of an error prints goes to stderr.
    protocol = os.dup(sys.stdout.fileno())
    os.dup2(sys.stderr.fileno(), sys.stdout.fileno())
    from query.indexing.project_files import indexed_projects
    from query.search.index import index_path
    from query.semantic.extra import load_reranker
    from query.server.indexes import Indexes
    from query.server.mcp.stdio import run_stdio

    index_dir = console.home.index_dir
    if arguments.project is None:
        project = current_project(index_dir)
    else:
        project = present_name(typed_project(arguments.project), indexed_projects(index_dir))
    if not os.path.isfile(index_path(index_dir, project)):
        console.warn(
            f"warning: {project} has no index yet; create it: hivemesh share index build PATH --project {project}"
        )
    if sys.stdin.isatty():
        console.note(
            "waiting for an MCP client; Ctrl-D ends. To add it to Claude Code: "
            f"claude mcp add {project} -- hivemesh share index stdio {project}"
        )
    with suppress(ConnectionError), open(protocol, "wb") as sink, ExitStack() as stack:
        opened = cache(lambda: stack.enter_context(closing(Indexes(index_dir, load_reranker(index_dir, console.warn)))))

        def indexes() -> Indexes:
            _renew_stamp(index_dir, project)
            return opened()

        run_stdio(indexes, project, sys.stdin.buffer, sink)
    return 0


def _renew_stamp(index_dir: Path, project: str) -> None:
    """Ask git for HEAD if it may have moved, so that ``stale`` is exact; the tool call reports an index that cannot be
    read.
    """
    from query.indexing.head import check_stale, read_meta

    with suppress(MeshError):
        check_stale(index_dir, read_meta(index_dir, project))


def current_project(index_dir: Path) -> str:
    """Name the project of the current directory's repository, which may have been indexed under another name than its
    own.
    """
    from query.indexing.git_source import locate, project_of
    from query.indexing.head import read_meta
    from query.indexing.project_files import indexed_projects

    try:
        root, git = locate(Path())
    except Usage as error:
        raise Usage(error.message, hint="name the project: hivemesh share index stdio PROJECT") from None
    own = project_of(git)
    for project in (own, *indexed_projects(index_dir)):
        with suppress(MeshError):
            if read_meta(index_dir, project).repository == str(root):
                return project
    return own
