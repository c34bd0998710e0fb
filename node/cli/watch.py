"""``--watch``: shows the current list again after each change."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

from mesh.base.errors import OurFault
from node.base.replies import Name, Reply
from node.cli.client import stream
from node.cli.console import Console

HEAD_LINES = 2
_CLEAR = "\x1b[H\x1b[2J"


def watch(
    console: Console,
    operation: Name[Reply],
    args: Mapping[str, object],
    select: Callable[[Reply], Reply],
    draw: Callable[[Console, Reply], None],
    begun: Callable[[], None] | None = None,
) -> int:
    """Follow an operation that sends the whole list after each change, as the event
    ``{"kind":operation, operation:[...]}``.

    On a terminal the screen is redrawn; otherwise each change is printed as one JSON line.

    Args:
        console: The console.
        operation: Name of the operation, ``fleet`` or ``inbox``.
        args: Its arguments.
        select: Returns the wanted rows of a list.
        draw: Prints one list.
        begun: Called once, after the first list.

    Raises:
        OurFault: The node stopped.
    """
    for number, found in enumerate(map(select, updates(console, operation, args))):
        if console.on_terminal:
            begin_screen(console, f"hivemesh {operation}")
            draw(console, found)
        else:
            console.json({"kind": operation, operation: found})
        if begun is not None and number == 0:
            begun()
    return 0


def begin_screen(console: Console, title: str) -> None:
    """Clear the terminal, and print the head of a watched list."""
    console.line(f"{_CLEAR}{title}    Ctrl-C to stop\n")


def updates(console: Console, operation: Name[Reply], args: Mapping[str, object]) -> Iterator[Reply]:
    """Yield the list of an operation now and after each change.

    Raises:
        OurFault: The node stopped.
    """
    with stream(console.home, operation, {**args, "watch": True}) as conversation:
        yield from (event[str(operation)] for event, _ in conversation.events() if event.get("kind") == operation)
    raise OurFault("the node stopped", hint="start it again: hivemesh up -d")
