"""The offer of ``share add --outsider`` to include the files that a project's documents link to."""

from __future__ import annotations

import shlex
from contextlib import suppress

from mesh.base.errors import MeshError
from mesh.base.printable import first_few
from node.base.operations.caller import refuse_agents_here
from node.cli.commands.share.index.build import warn_unserved
from node.cli.commands.share.link_checks import TOPS_MAX, name_readers
from node.cli.console import Console, counted, shown
from query.indexing.indexer import add_to_index
from query.indexing.linked_files import linked_files
from query.indexing.project_files import ProjectFiles


def offer_linked(console: Console, project: str, *, may_ask: bool = True) -> None:
    """Name the linked files that the index leaves out. Only a typed name adds one, and each is asked about once."""
    files = ProjectFiles(console.home.index_dir, project)
    paths: list[str] = []
    with suppress(MeshError):  # There may be no index, or only one from another machine.
        paths = linked_files(files)
    if not paths:
        return
    console.warn(f"The documents link to {counted(len(paths), 'file')} that the link leaves out:")
    console.warn(f"  {shown(first_few(paths, TOPS_MAX))}")
    offers = [f"file {path}" for path in paths]
    if not (may_ask and console.asks_person()) or files.was_offered(offers):
        console.note(f"To include one: hivemesh share index build --project {project} --add-file FILE")
        return
    name_readers(console, project)
    if chosen := _ask_names(console, paths):
        refuse_agents_here("share index build --add-file", console.home)
        add_to_index(console.home.index_dir, project, paths=chosen)
        warn_unserved(console, project, chosen)
    files.store_offered(offers)


def _ask_names(console: Console, paths: list[str]) -> list[str]:
    while True:
        line = console.read_answer("Share any of them in full? Type their names, or Enter for none:").strip()
        if line.lower() in ("", "n", "no", "none"):
            return []
        names = [line]
        if line not in paths:
            with suppress(ValueError):
                names = [name.rstrip(",") for name in shlex.split(line) if name != ","]
        unknown = [name for name in names if name not in paths]
        if not unknown:
            return names
        console.warn(f"{shown(unknown[0])} is not in the list")
