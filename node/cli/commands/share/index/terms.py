"""The offer to let a model write search terms for an index, and ``share index build --terms``."""

from __future__ import annotations

from contextlib import suppress

from mesh.base.errors import MeshError, Refused
from node.base import replies
from node.base.agents.pricing import PRICES, ModelTotal, estimate_micro
from node.cli.console import Console, counted, shown
from query.indexing.add_terms import missing_batches
from query.indexing.project_files import ProjectFiles, write_json
from query.indexing.term_requests import Passage, prompt_for
from query.search.asked import ASKED_QUOTES_MAX

BYTES_A_TOKEN = 3
FRAME_TOKENS = 500
"""Likely size of what an agent adds to a request."""
ANSWER_TOKENS = 100
"""Likely size of the questions for one quote, with the model's reasoning."""


def offer_terms(console: Console, project: str) -> None:
    """Ask a person who has not answered for this project yet, if the node has a model to offer."""
    files = ProjectFiles(console.home.index_dir, project)
    if not console.asks_person() or console.as_json or files.terms.exists() or not console.has_node():
        return
    writers = []
    with suppress(MeshError):  # The node refuses agents, and the index is built all the same.
        writers = console.call(replies.SHARE_INDEX_BUILD_TERMS)["writers"]
    if writers and (batches := _missing(files)) and not _ask(console, project, writers[0], batches):
        write_json(files.terms, [], durable=True)
        console.note("to add them later: hivemesh share index build --terms")


def add_terms(console: Console, project: str, name: str) -> None:
    """Ask whatever was answered before, about the writer with this name or else the first one.

    Raises:
        Refused: There is no such writer, or the answer was no.
        NotRunning: No node runs.
    """
    writers = [one for one in console.call(replies.SHARE_INDEX_BUILD_TERMS)["writers"] if name in ("", one["name"])]
    if not writers:
        raise Refused(
            "no such agent or local model is set up here, so the index has no new search terms",
            reason="no_model",
            hint="install Claude Code or Codex, or: hivemesh config set brain.url http://127.0.0.1:11434",
        )
    if not _ask(console, project, writers[0], _missing(ProjectFiles(console.home.index_dir, project))):
        raise Refused("nothing has changed about the search terms", reason="declined")


def _missing(files: ProjectFiles) -> list[list[Passage]]:
    with files.open_lock():
        return missing_batches(files)


def _ask(console: Console, project: str, writer: replies.TermsWriter, batches: list[list[Passage]]) -> bool:
    count = sum(map(len, batches))
    quotes = f"the first {count} quotes" if count == ASKED_QUOTES_MAX else counted(count, "quote")
    cost = "nothing"
    if not writer["is_free"]:
        sent = sum(FRAME_TOKENS + len(prompt_for(project, batch).encode()) // BYTES_A_TOKEN for batch in batches)
        tokens = ModelTotal("", sent, ANSWER_TOKENS * count, 0, 0, 0)
        low, high = (max(estimate_micro(tokens, PRICES, high=high) / 1e6, 0.01) for high in (False, True))
        amounts = dict.fromkeys((f"${low:.2f}", f"${high:.2f}"))
        cost = f"about {' to '.join(amounts)}, depending on its model, within your spending limits"
    console.warn(
        "The search finds more if a model writes likely questions as hidden search terms. It reads only documentation "
        f"that a link serves: {quotes} now, and later the changed ones."
    )
    console.warn(f"Written by: {shown(writer['title'])}. It costs {cost}.")
    if not console.ask("Let it write search terms?"):
        return False
    console.call(replies.SHARE_INDEX_BUILD_TERMS, {"project": project, "provider": writer["provider"]})
    console.note(f"the node adds them in the background; to see how far it is: hivemesh share index status {project}")
    return True
