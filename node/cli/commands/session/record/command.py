"""``session record|export``: a session of any of the user's machines as an animation or a document."""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Mapping
from typing import Any

from mesh.base.errors import Usage
from node.base.home.paths import Home
from node.cli.client import call
from node.cli.commands.session.record import document
from node.cli.commands.session.record.highlights import Part, animation_of
from node.cli.commands.session.record.output import animation_encoder, confirm_target, suffix_of, write_file
from node.cli.console import Console, age, counted, shown, size
from node.cli.names.any_name import with_any_name
from node.cli.names.resolve import session_named
from node.cli.since import parse_since_ms
from node.sessions.show.tool_output import without_tool_output

SILENCE_S = 60.0
"""Longest wait for the node's next event."""
TIME_MS_MAX = (1 << 47) - 1
_DOCUMENTS = {"md": "md", "markdown": "md", "html": "html", "htm": "html"}


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``record``."""
    parser.add_argument("id", metavar="ID", help="id of the session, the start of the id, or the name of its terminal")
    parser.add_argument("out", metavar="OUT", help="file to write; its name ends in .gif, .svg or .cast")
    parser.add_argument("--since", metavar="AGE|TIME", help="begin there, such as 1h or 2027-01-31T08:00")
    parser.add_argument("--until", metavar="AGE|TIME", help="end there")
    parser.add_argument(
        "--tool-output", action="store_true", help="also show the first lines that tools printed or wrote"
    )
    parser.set_defaults(act=_record)


def period_of(since: str | None, until: str | None) -> dict[str, int]:
    """Convert ``--since`` and ``--until`` to the arguments of the operation."""
    now_ms = round(1000 * time.time())
    period: dict[str, int] = {}
    for name, text in (("since", since), ("until", until)):
        if text:
            period[f"{name}_ms"] = min(TIME_MS_MAX, parse_since_ms(text, now_ms, f"--{name}"))
    if since and until and period["since_ms"] > period["until_ms"]:
        print("warning: --since is later than --until, so the period is empty", file=sys.stderr)
    return period


def _read(
    home: Home, session: str, period: Mapping[str, int], *, highlights: bool, tool_output: bool
) -> tuple[Any, list[Part]]:
    events: list[Any] = []
    facts = call(
        home,
        "session.conversation",
        {"session": session, "highlights": highlights, **period},
        timeout_s=SILENCE_S,
        on_event=events.append,
    )
    if parts := [event["part"] for event in events if event.get("kind") == "part"]:
        return facts, parts if tool_output else list(map(without_tool_output, parts))
    raise Usage(
        "this session has nothing to show in that time; choose a longer one"
        if period
        else "nothing was said in this session yet, or its transcript is gone or in a sandbox"
    )


def record_session(
    home: Home, session: str, path: str, period: Mapping[str, int], *, tool_output: bool = False
) -> dict[str, Any]:
    """Write the highlights of a session to a file, and return the output of ``session record --json``."""
    encode_animation = animation_encoder(path)
    facts, highlights = _read(home, session, period, highlights=True, tool_output=tool_output)
    animation = animation_of(highlights, document.title_of(facts))
    written = {
        "session": facts["session"],
        "file": path,
        "format": suffix_of(path),
        "bytes": write_file(path, encode_animation(animation)),
    }
    return written | {
        "highlights": len(animation.frames),
        "left_out": facts["left_out"],
        "hooks_only": facts.get("hooks_only", False),
        "length_s": animation.length_ms / 1000,
    }


def recorded_text(found: Mapping[str, Any]) -> str:
    """Describe a recording in one line."""
    count = (
        f"the last {found['highlights']} of {found['highlights'] + found['left_out']} highlights"
        if found["left_out"]
        else counted(found["highlights"], "highlight")
    )
    return f"wrote {shown(found['file'])}: {count}, {age(found['length_s'])}, {size(found['bytes'])}B"


def _record(arguments: argparse.Namespace, console: Console) -> int:
    period = period_of(arguments.since, arguments.until)
    animation_encoder(arguments.out)
    confirm_target(console, arguments.out)
    named = session_named(console, arguments.id)
    found = with_any_name(
        console,
        "session record",
        named,
        lambda id_: record_session(console.home, id_, arguments.out, period, tool_output=arguments.tool_output),
    )
    console.show_text(found, recorded_text(found))
    _warn(console, found, tool_output=arguments.tool_output)
    return 0


def export(arguments: argparse.Namespace, console: Console) -> int:
    """Write a whole conversation to a file, or to stdout."""
    path, period = None if arguments.out == "-" else arguments.out, period_of(arguments.since, arguments.until)
    form = arguments.format or (_DOCUMENTS.get(suffix_of(path)) if path else "md")
    if form is None:
        raise Usage("the name of an export ends in .md or .html; for another name add --format md or --format html")
    if path:
        confirm_target(console, path)
    named = session_named(console, arguments.id)
    facts, parts = with_any_name(
        console,
        "session export",
        named,
        lambda id_: _read(console.home, id_, period, highlights=False, tool_output=arguments.tool_output),
    )
    pieces = (document.html if form == "html" else document.markdown)(facts, parts)
    found = {"session": facts["session"], "file": path, "format": form, "parts": len(parts), "cut": facts["cut"]}
    found["hooks_only"] = facts.get("hooks_only", False)
    found |= {"bytes": write_file(path, (piece.encode() for piece in pieces))} if path else {"text": "".join(pieces)}
    if console.as_json:
        console.json(found)
    elif path:
        console.text(
            f"wrote {shown(path)}: {counted(sum(part['role'] == 'user' for part in parts), 'prompt')}, "
            f"{size(found['bytes'])}B"
        )
    else:
        console.line(found["text"].rstrip("\n"))
    _warn(console, found, tool_output=arguments.tool_output)
    return 0


def _warn(console: Console, found: Mapping[str, Any], *, tool_output: bool) -> None:
    console.flush()
    if found["hooks_only"]:
        console.warn(
            "this has only the latest prompts, calls and final replies: "
            "the session's transcript is in a sandbox, or was not found"
        )
    if found.get("cut"):
        console.warn("the session is too long, and its end is left out; choose a part with --since")
    if not tool_output:
        console.note("what tools printed or wrote is left out; to include it, add --tool-output")
    console.note("recognised secrets are taken out; look at it before you share it")
