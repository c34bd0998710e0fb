"""``share index ask``: searches an indexed project, and prints quotes."""

from __future__ import annotations

import argparse

from mesh.base.errors import Usage
from node.base.config.project_names import present_name
from node.cli.console import Console, shown


def add_to(inner: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Declare ``share index ask`` and its arguments."""
    ask = inner.add_parser("ask")
    ask.add_argument("project", metavar="PROJECT", help="name of an indexed project")
    ask.add_argument("question", metavar='"Q"', help="the question, in quotes")
    ask.add_argument(
        "--also", metavar='"Q"', action="append", default=[], help="the question in other words; up to 3 times"
    )
    ask.add_argument("--limit", metavar="N", type=int, default=5, help="number of quotes, at most 20; default: 5")
    ask.add_argument(
        "--full", action="store_true", help="on a terminal, print every quote whole and not only the first"
    )
    ask.add_argument(
        "--machine",
        dest="node",
        metavar="MACHINE",
        help="ask the index on this machine: yours, or that of a person who shares the project",
    )
    ask.set_defaults(act=_ask)


def _ask(arguments: argparse.Namespace, console: Console) -> int:
    from node.cli.commands.share.index.ask_node import ask_node
    from node.cli.commands.share.index.quotes import print_answer
    from query.indexing.ask_local import ask_local
    from query.indexing.project_files import indexed_projects
    from query.semantic.extra import load_reranker

    arguments.question, *arguments.also = map(_decoded, (arguments.question, *arguments.also))
    notes: list[str] = []
    if arguments.node is not None:
        found = ask_node(arguments, console)
    else:
        index_dir = console.home.index_dir
        reranker = load_reranker(index_dir, lambda text: console.warn(f"warning: {shown(text)}"))
        found = ask_local(
            index_dir,
            present_name(arguments.project, indexed_projects(index_dir)),
            arguments.question,
            arguments.limit,
            also=arguments.also,
            on_stale=notes.append,
            reranker=reranker,
        )
    if console.as_json:
        console.json(found)
        return 0
    print_answer(console, found, whole=arguments.full)
    for note in notes:
        console.note(shown(note))
    return 0


def _decoded(question: str) -> str:
    """Read as UTF-8 the bytes of an argument that the locale could not decode."""
    try:
        return question.encode(errors="surrogateescape").decode()
    except UnicodeError:
        raise Usage(
            "the question is neither UTF-8 nor in the encoding of the locale", hint="set LANG to match the terminal"
        ) from None
