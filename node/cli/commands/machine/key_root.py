"""``machine key root``: keeps the root key on paper as 24 words, and signs changes with it."""

from __future__ import annotations

import argparse
import secrets
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from mesh.base.errors import NotRunning, Refused, Usage, write_fault
from node.base.operations.caller import refuse_agents_here
from node.cli.console import Console, shown
from node.cli.hidden_input import hidden_input

TYPED_BACK = 2
"""Number of words that the user must type back before the key is deleted from this machine."""
INPUT_CHARS_MAX = 4096
"""Characters read of a typed line; a longer line is refused."""


def declare(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``machine key root``."""
    inner = parser.add_subparsers(required=True)
    inner.add_parser("export").set_defaults(act=_export)
    sign = inner.add_parser("sign")
    sign.add_argument(
        "deed",
        metavar="expel|admin|rotation",
        choices=("expel", "admin", "rotation"),
        help="expel a machine, make it an admin, or approve an admin's new key",
    )
    sign.add_argument("node", metavar="MACHINE", help="name or fingerprint of a machine")
    sign.add_argument("--out", metavar="FILE", required=True, help="file to write; it is not secret")
    sign.set_defaults(act=_sign)
    apply = inner.add_parser("apply")
    apply.add_argument("file", metavar="FILE", help="file written by `machine key root sign`")
    apply.set_defaults(act=_apply)


def _export(arguments: argparse.Namespace, console: Console) -> int:
    from mesh.records.offline_root import write_words
    from mesh.replica.keystore import forget_root, read_key
    from node.machines.offline_root import check_root, open_replica

    refuse_agents_here("machine key root export", console.home, creates=False)
    path = console.home.identity_dir / "root.key"
    if not path.exists():
        raise Refused(
            "the root key is not on this machine",
            reason="no_root_key",
            hint="it was exported, or it is on the machine that founded this mesh",
        )
    if not console.yes and not console.may_ask():
        raise Refused(
            "the words must be written down by a person",
            reason="needs_yes",
            hint="run the command in a terminal, or add --yes if you keep its output safe",
        )
    with open_replica(console.home) as (identity, database, _):
        key = read_key(path)
        check_root(key, identity)
        words = write_words(key).split()
        # With --yes nothing waits for the person, so words that were erased would be lost.
        if console.on_terminal and not console.yes and console.environ.get("TERM") != "dumb":
            with _alternate_screen(console):
                console.show({"words": words}, _print_words)
                console.flush()
                # They go before they are asked for, so that the answers come from the paper.
                with hidden_input("press Enter when you have written them down; they are then erased: "):
                    sys.stdin.readline(INPUT_CHARS_MAX)
        else:
            console.show({"words": words}, _print_words)
            console.flush()
            if console.on_terminal:
                console.warn("once you have written them down, clear this terminal and its scrollback")
        if not console.yes:
            _type_back(words)
        forget_root(Path(console.home.data_dir), database)
    console.note("the root key is deleted from this machine; these words are the only copy")
    return 0


def _print_words(console: Console, found: Any) -> None:
    console.line("the root key of this mesh; write it down, it is shown only now:")
    cells = [f"{number:2} {word}" for number, word in enumerate(found["words"], 1)]
    for at in range(0, len(cells), 6):
        console.line("  " + "  ".join(cells[at : at + 6]))


@contextmanager
def _alternate_screen(console: Console) -> Iterator[None]:
    """Show the block's output on the terminal's alternate screen, which has no scrollback, and erase it afterwards."""
    try:
        console.line("\x1b[?1049h\x1b[H\x1b[J")
        yield
    finally:
        # Some terminals have no alternate screen, and move a screen that is cleared as a whole to the scrollback.
        console.line("\x1b[1J\x1b[H\x1b[?1049l")
        console.flush()


def _type_back(words: list[str]) -> None:
    """Ask for some of the words, to check that the user has written them down.

    Raises:
        Refused: A word is wrong; the key was not deleted.
    """
    for number in sorted(secrets.SystemRandom().sample(range(len(words)), TYPED_BACK)):
        with hidden_input(f"type word {number + 1}: "):
            typed = sys.stdin.readline(INPUT_CHARS_MAX)
        if typed.strip().lower() != words[number]:
            raise Refused(
                "this word is wrong; the key stays on this machine",
                reason="not_written_down",
                hint="run the command again, and write the words down",
            )


def _sign(arguments: argparse.Namespace, console: Console) -> int:
    from mesh.records.offline_root import read_words, write_file
    from node.machines.offline_root import check_root, open_replica, sign_for

    refuse_agents_here("machine key root sign", console.home, creates=False)
    with hidden_input("the 24 words of the root key, on one line (hidden): "):
        typed = sys.stdin.readline(INPUT_CHARS_MAX)
    key = read_words(typed)
    with open_replica(console.home) as (identity, database, replica):
        check_root(key, identity)
        record = sign_for(arguments.deed, arguments.node, key, identity, database, replica)
        text = write_file(identity.mesh, [record])
    try:
        Path(arguments.out).write_text(text)
    except OSError as error:
        raise write_fault(arguments.out, error, hint="choose another file with --out") from None
    return console.show_line(
        {"file": arguments.out, "records": 1},
        f"signed; apply it on any machine of the mesh: hivemesh machine key root apply {shown(arguments.out)}",
    )


def _apply(arguments: argparse.Namespace, console: Console) -> int:
    from mesh.records.offline_root import FILE_BYTES_MAX

    refuse_agents_here("machine key root apply", console.home, creates=False)
    try:
        with open(arguments.file, "rb") as file:
            text = file.read(FILE_BYTES_MAX + 1).decode("ascii", "replace")
    except OSError as error:
        raise Usage(
            f"{arguments.file} cannot be read: {error.strerror}",
            hint="give the file that `hivemesh machine key root sign` wrote",
        ) from None
    if len(text) > FILE_BYTES_MAX:
        raise Usage("this file is not signed by the root key", hint="create one: hivemesh machine key root sign")
    try:
        found = console.call("machine.key.root.apply", {"file": text})
    except NotRunning:
        found = _apply_here(text, console)
    return console.show_line(found, "applied; this machine passes it on to the other members")


def _apply_here(text: str, console: Console) -> object:
    import trio

    from mesh.records.offline_root import read_file_untrusted
    from node.machines.offline_root import apply_records, open_replica

    with open_replica(console.home) as (identity, _, replica):
        records = read_file_untrusted(text, identity.mesh, replica.members_now.root)
        return trio.run(apply_records, replica, records)
