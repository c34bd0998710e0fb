"""``session search``: the sessions of all the user's machines in which some words were said."""

from __future__ import annotations

import argparse
import sys
from shlex import quote
from typing import Any

from node.base.operations.unheard import absent_labels, unheard_note
from node.cli.commands.session.record.command import period_of
from node.cli.console import Console, shown
from node.cli.names.labels import known_machines, named_by_label
from node.cli.table import cut, local_time, painted
from node.cli.unheard import warn_other_versions

ID_CHARS = 13
"""Characters of a session's id that are shown; the first eight of Codex's ids are the same for a minute."""


def search(arguments: argparse.Namespace, console: Console) -> int:
    """Print the hits, and what was not searched."""
    args = {
        "text": " ".join(arguments.text),
        "limit": arguments.limit,
        "project": arguments.project,
        "machine": arguments.machine,
        **period_of(arguments.since, arguments.until),
    }
    return console.show(console.call("session.search", args), _print_found)


def _print_found(console: Console, found: Any) -> None:
    ranked = found["ranked"]
    exact = len(found["hits"])
    hits = named_by_label(console, found["hits"] + ranked)
    for at, hit in enumerate(hits):
        if at == exact:
            console.flush()
            console.note(
                f"no {'other ' if exact else ''}prompt or reply has all these words; these sessions match best:"
            )
        facts = (hit["session"][:ID_CHARS], local_time(hit["at"]), hit["name"], hit["project"], hit["title"])
        head = shown("  ".join(filter(None, facts)))
        speaker = ("you" if hit["role"] == "user" else hit["agent"]) + " (rewound)" * ("rewound" in hit)
        said = shown(f"  {speaker}: {hit['snippet']}")
        if at >= exact and not sys.stdout.isatty():  # To a script, an empty output means that there is no hit.
            console.note(f"{head}\n{said}", quotes=True)
            continue
        console.line("\n" * (at > 0) + painted(cut(head, console.columns or len(head) * 2), "1", console.coloured))
        console.text(said, indent=4)
    console.flush()
    if gaps := _gaps(console, found):
        for gap in gaps:
            console.warn(shown(gap))
        warn_other_versions(console, found["unheard"])
    elif not found["words"]:
        console.note("nothing was searched for: secrets and personal data are left out of conversations")
    elif not hits:
        console.note("no prompt or reply has all these words")
    if hits:
        console.note(f"to read one: hivemesh session show {shown(quote(hits[0]['session'][:ID_CHARS]))}")


def _gaps(console: Console, found: Any) -> list[str]:
    return [
        *filter(None, [unheard_note(absent_labels(found["unheard"], known_machines(console)), "conversations")]),
        *(
            one["text"]
            + (f"; to search them, add: --machine {quote(one['name'])} --until {one['until']}" if one["until"] else "")
            for one in named_by_label(console, found["partial"])
        ),
    ]
