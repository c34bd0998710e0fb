"""Names the documents that a new link does not serve, and offers to add notebooks and API descriptions."""

from __future__ import annotations

from typing import Any

from mesh.base.names import base32
from mesh.base.printable import first_few
from node.base.operations.caller import refuse_agents_here
from node.cli.commands.share.index.local_grants import active_here
from node.cli.commands.share.link_checks import NAMED_MAX, TOPS_MAX
from node.cli.console import Console, counted, shown
from query.indexing.build import read_ledger
from query.indexing.extract.formats import is_document
from query.indexing.indexer import add_to_index
from query.indexing.ledger import REASONS
from query.indexing.project_files import ProjectFiles

_NOUNS = {"notebooks": "notebook", "openapi": "API description"}


def name_left_out(console: Console, project: str) -> dict[str, list[str]]:
    """Name the documents that the project's index leaves out; returns their paths by reason."""
    ledger = read_ledger(ProjectFiles(console.home.index_dir, project))
    documents: dict[str, list[str]] = {}
    for path, reason in sorted(ledger.left_out().items()) if ledger else ():
        if is_document(path):
            documents.setdefault(reason, []).append(path)
    for reason, paths in documents.items():
        console.warn(f"The link leaves out {counted(len(paths), 'document')} ({REASONS[reason]}):")
        console.warn(f"  {shown(first_few(paths, TOPS_MAX))}")
    if any(len(paths) > TOPS_MAX for paths in documents.values()):
        console.warn(f"To list them all: hivemesh share index status {project} --all")
    return documents


def offer_formats(console: Console, project: str) -> None:
    """Name what the project's index leaves out. Only a person's yes adds it, and never ``--yes``."""
    documents = name_left_out(console, project)
    questions = {}
    for name, noun in _NOUNS.items():
        if paths := documents.get(f"unapproved_{name}"):
            questions[name] = f"Add {counted(len(paths), noun)}?"
    if not questions or not console.asks_person():
        return
    _name_readers(console, project)
    question = "Add these and future ones? Only their prose is served."
    if formats := console.ask_which(question, questions):
        refuse_agents_here(f"share index build --add-{formats[0]}", console.home)
        add_to_index(console.home.index_dir, project, formats)


def _name_readers(console: Console, project: str) -> None:
    """Name those who read the index already."""
    links = [row.label or base32(row.grant) for row in active_here(console) if row.project == project]
    if links:
        console.warn(f"Existing links would get them too: {shown(first_few(links, NAMED_MAX))}")
    shares: Any = console.call("share.list")
    people = [one["person"] for one in shares if one["project"] == project and one["see"] != "watch"]
    if people:
        console.warn(f"Colleagues would get them too: {shown(first_few(people, NAMED_MAX))}")
