"""``machine pair``: shows the digits of this machine, and reads those of the other machine."""

from __future__ import annotations

import argparse
import math
import os
import select
import sys
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any

from mesh.base.errors import MeshError, Refused
from node.base import replies
from node.cli.client import Conversation, NodeError, stream
from node.cli.commands.machine.key_promote import offer_promotion
from node.cli.commands.machine.offered_rights import (
    answer_for,
    answerable_hosts,
    change_here,
    choose,
    consent,
    grant,
    offered_rights,
    store_answers,
)
from node.cli.commands.machine.remove_leave import namesake_notes, offer_removal, offer_to_leave
from node.cli.commands.self.service import start_first_node
from node.cli.console import Console, shown
from node.cli.shared.right_questions import (
    after_joining,
    announce,
    inherited_by,
    settle_answer_from,
    settle_runs,
    settle_speakers,
)

LINE_BYTES_MAX = 256
"""Bytes of a typed line; the rest is ignored."""
POLL_S = 0.1
ALONE_S = 2.0
"""Time for which a machine must stay the only one that was found, before it is chosen without a question."""
_AGAIN = {
    "number": "this number is not in the list",
    "malformed": "the code has six digits",
    "own": "these are the digits of this machine; type those that the other machine shows",
}


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``pair``, which has no arguments."""
    parser.set_defaults(act=_pair)


def _pair(arguments: argparse.Namespace, console: Console) -> int:
    if not console.may_ask() and not console.as_json:
        raise Refused("pair needs a terminal", reason="needs_terminal", hint="in a script use `hivemesh invite`")
    start_first_node(console)
    console.yes = False  # Only the digits confirm a pairing, and the questions after them give rights.
    screen = _Screen(console)
    try:
        found: Any = _run_dialog(console, screen)
    except KeyboardInterrupt:
        console.warn("stopped")
        return 130
    console.show(found, _print_paired)
    console.flush()
    if not console.as_json:
        console.note(_settle_rights(console, screen, found))
    elif found["role"] != "issuer":  # No text has said which rights the digits give.
        settle_runs(console)
        settle_answer_from(console)
    return 0


def pair_with_rights(console: Console, offered: str) -> str:
    """Pair for the full screen.

    Args:
        console: The console.
        offered: Name of the machine that the person has picked already; empty to ask.

    Returns:
        A sentence about the outcome, also for a failure.
    """
    try:
        screen = _Screen(console, offered, is_full_screen=True)
        found: Any = _run_dialog(console, screen)
    except KeyboardInterrupt:
        return "The pairing was stopped."
    except MeshError as error:
        hint = error.hint or "to try again, press A on both machines"
        return console.advice(shown(f"Not paired: {error.message}; {hint}"))
    return console.advice(_settle_rights(console, screen, found))


def _settle_rights(console: Console, screen: _Screen, found: Any) -> str:
    """Give the rights for which the digits stood, and ask what is left; returns sentences about the outcome."""
    is_issuer = found["role"] == "issuer"
    name = shown(found["name" if is_issuer else "via"])
    guest_id = found["node"] if is_issuer else screen.issuer_key
    inherited, has_sandbox = None, False
    with after_joining(console):
        has_sandbox = console.call(replies.STATUS)["sandbox"] != "none"
        inherited = inherited_by(console, guest_id) if is_issuer else None
    rights = offered_rights(has_sandbox=has_sandbox)
    if screen.chooses:
        rights = choose(console, rights, name, "this machine", inherited or ())
    is_whole = store_answers(console, rights, guest_id, inherited)
    is_whole &= grant(console, [right for right in rights if not right.is_by_name], guest_id, change_here(console))
    notes = namesake_notes(found)
    with suppress(KeyboardInterrupt):
        if is_issuer:
            with after_joining(console):
                answer_for(console, {"machine": guest_id}, name, screen.hosts, "choose" if screen.chooses else "yes")
            notes = offer_removal(console, found)
            offer_promotion(console, guest_id, gave_terminals=any(right.option == "terminals" for right in rights))
        else:
            with after_joining(console):
                announce(console, to_inviter=False)
                settle_speakers(console, chooses=screen.chooses)
    outcome = f"Paired with {name}" + ", but not all rights were set" * (not is_whole)
    return " ".join([f"{outcome}.", *notes, _admin_text(found), "To see or change rights: hivemesh machine trust"])


def _admin_text(found: Any) -> str:
    """Name the admin, since either of two new machines may have become it."""
    return (
        f"Add further machines on an admin, such as {'this one' if found['role'] == 'issuer' else shown(found['via'])}."
    )


def _print_paired(console: Console, found: Any) -> None:
    if found["role"] == "issuer":
        console.line(
            f"{shown(found['name'])} joined, a machine of {shown(found['owner'])}: {shown(', '.join(found['roles']))}"
        )
    else:
        console.line(
            f"joined as {shown(found['name'])}, a machine of {shown(found['owner'])}: "
            f"{shown(', '.join(found['roles']))}; invited by {shown(found['via'])}"
        )


def _run_dialog(console: Console, screen: _Screen) -> object:
    """Pair; a machine that was removed from its fleet can leave that first."""
    try:
        return _converse(console, screen)
    except NodeError as error:
        if error.reason != "role" or not offer_to_leave(console):
            raise
    return _converse(console, screen)


def _converse(console: Console, screen: _Screen) -> object:
    """Show the node's events and send it the typed lines, until the machines are paired."""
    with (
        stream(console.home, "machine.pair", {}) as conversation,
        TypedLines(conversation, sys.stdin.fileno(), screen.takes) as typing,
    ):
        try:
            for event, _ in conversation.events():
                if screen.picks(event):
                    conversation.signal(f"choose {event['number']}")
                    continue
                console.json(event) if console.as_json else screen.show(event)
                typing.ask(_question(event), screen.preset, screen.wait_s)
        finally:
            if typing.asks and not console.as_json:
                screen.end_line()
        return conversation.result


def _question(event: Mapping[str, object]) -> str | None:
    """Return the question that an event asks, or None."""
    kind = event.get("kind")
    if kind == "found" or (kind == "again" and event.get("reason") == "number"):
        return "choose"
    return "digits" if kind in ("digits", "again") else None


class _Screen:
    """Prints the events of a pairing on a terminal; the question for the digits says which rights they give.

    Attributes:
        preset: Answer for an empty line, or empty.
        wait_s: Time after which that answer is given without a line.
        chooses: The person wants to be asked about each right instead.
        issuer_key: Fingerprint of the inviting machine, which the digits confirm.
        hosts: The other machines for which the digits answer too.
    """

    def __init__(self, console: Console, offered: str = "", *, is_full_screen: bool = False) -> None:
        self._console = console
        self._offered = offered
        self._is_full_screen = is_full_screen
        self._found = 0
        self.preset = ""
        self.wait_s = math.inf
        self.chooses = False
        self.issuer_key = ""
        self.hosts: dict[str, str] = {}

    def picks(self, event: Mapping[str, Any]) -> bool:
        """Tell whether an event names a machine that is chosen without a question."""
        is_first = event.get("kind") == "found" and event["number"] == 1
        return is_first and event["name"] == self._offered and not event["warning"]

    def takes(self, line: str) -> bool:
        """Handle a typed line that is not for the node; returns whether it was one."""
        if not self.issuer_key or line.lower() not in ("c", "choose"):
            return False
        self.chooses = True
        self._prompt("you will be asked about each right; first the digits: ")
        return True

    def show(self, event: Mapping[str, Any]) -> None:
        """Print an event and its question."""
        kind, name, say = event.get("kind"), shown(event.get("name")), self._console.warn
        if kind == "looking" and self._is_full_screen:
            say("\nOn the other machine, run `hivemesh` and press A. Ctrl-C goes back.", quotes=True)
        elif kind == "looking":
            say("On the other machine, run `hivemesh machine pair`.", quotes=True)
        elif kind == "found":
            self._show_found(event, name)
        elif kind == "waiting":
            say(f"waiting for {name}")
        elif kind == "digits":
            self._show_digits(event, name)
        elif kind == "right":
            say(f"correct; now type the digits of this machine on {name}")
        elif kind == "again":
            say(_AGAIN.get(str(event.get("reason")), "try again"))
            self._prompt("number: " if event.get("reason") == "number" else "digits that the other machine shows: ")
        elif kind == "note":
            say(shown(event.get("text")))

    def _show_found(self, event: Mapping[str, Any], name: str) -> None:
        self._found += 1
        self.preset = "1" if self._found == 1 else ""
        if self._found > 1 and self.wait_s == math.inf:
            self.end_line()
        warning = f"   warning: {shown(event['warning'])}" if event.get("warning") else ""
        where = shown(", ".join(event["addresses"][:2]))
        self._console.warn(f"  {event['number']}  {name}   {where}{warning}", quotes=True)
        if self._found == 1 and not warning:
            self.wait_s = ALONE_S
            return
        self.wait_s = math.inf
        self._prompt(
            "which machine is it? Enter for 1, or Ctrl-C: " if self._found == 1 else "which machine is it? Its number: "
        )

    def _show_digits(self, event: Mapping[str, Any], name: str) -> None:
        self.preset, self.issuer_key = "", event["fingerprint"]
        self.wait_s = math.inf
        self.hosts = answerable_hosts(self._console, name) if event["role"] == "issuer" else {}
        digits, effect = str(event["digits"]), consent(["it"], hosts=list(self.hosts.values()))
        self._console.warn(f"    type on {name}:   {digits[:3]} {digits[3:]}")
        self._console.warn(f"Is {name} yours? By typing its digits, you give {effect}. For fewer rights, type c.")
        self._prompt(f"type here the digits that {name} shows: ")

    def end_line(self) -> None:
        """End the line of a question that was not answered."""
        self._prompt("\n")

    def _prompt(self, text: str) -> None:
        sys.stderr.write(text)
        sys.stderr.flush()


class TypedLines:
    """Sends typed lines to the node, each as the answer to the latest question, while the node sends events.

    A thread reads the file descriptor directly, and only while a question is open. Reading ``sys.stdin`` would hold its
    lock for ever, and take input that is meant for the next question of the command.

    Args:
        conversation: The running operation, which gets the answers.
        descriptor: File descriptor of standard input.
        takes: Gets each line first, and returns True if it is no answer.
    """

    def __init__(self, conversation: Conversation, descriptor: int, takes: Callable[[str], bool]) -> None:
        self._takes = takes
        self._signal: Callable[[str], None] = conversation.signal
        self._descriptor = descriptor
        self._lock = threading.Lock()
        self._question: str | None = None
        self._preset = ""
        self._due_s = math.inf
        self._held = b""
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True, name="typing")

    def ask(self, question: str | None, preset: str, wait_s: float) -> None:
        """Set the question that the next line answers.

        Args:
            question: ``choose`` or ``digits``; None keeps the present one.
            preset: Answer for an empty line; if it is empty too, the line is ignored.
            wait_s: Time after which an empty line is assumed.
        """
        if question is not None:
            with self._lock:
                self._question, self._preset = question, preset
                self._due_s = time.monotonic() + wait_s

    @property
    def asks(self) -> bool:
        """True while a question is open."""
        return self._question is not None

    def __enter__(self) -> TypedLines:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._over.set()
        self._thread.join()

    def _run(self) -> None:
        while not self._over.is_set():
            if self._question is None:
                self._over.wait(POLL_S)
                continue
            line = self._line()
            if self._over.is_set():
                return
            if line is None:
                self._signal("end")
                return
            with self._lock:
                answer = line.strip() or self._preset
                if answer and not self._takes(answer):
                    self._signal(f"{self._question} {answer[:48]}")
                    self._question = None

    def _line(self) -> str | None:
        """Wait for a line; returns None at the end of the input and when the pairing is over."""
        while b"\n" not in self._held:
            if self._over.is_set():
                return None
            if time.monotonic() > self._due_s:
                return ""
            if not select.select([self._descriptor], [], [], POLL_S)[0]:
                continue
            piece = os.read(self._descriptor, LINE_BYTES_MAX)
            if not piece:
                return None
            self._held = (self._held + piece)[: 4 * LINE_BYTES_MAX]
        line, _, self._held = self._held.partition(b"\n")
        return line[:LINE_BYTES_MAX].decode(errors="replace")
