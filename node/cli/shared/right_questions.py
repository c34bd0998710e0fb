"""The questions of ``init``, ``join`` and ``machine pair`` on what the user's other machines may do on this one."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from shlex import quote
from typing import Any

from mesh.base.errors import MeshError
from node.base import replies
from node.base.peers.rights import SPEAK_WARNING
from node.cli.console import Console, shown
from node.cli.names.labels import labelled
from node.cli.table import machine

NO_SANDBOX = "This machine has no sandbox: their tasks can do everything that you can."
IN_A_SANDBOX = "Their tasks run in a sandbox and cannot read your files."
"""Shown before the user lets their other machines run tasks without asking."""
KEY = "sessions.answer_from"


def settle_answer_from(console: Console) -> None:
    """Ask about each of the user's other machines, unless the setting is stated; without a terminal, print how to name
    one.

    ``--yes`` names nobody, because the right lets a machine run commands as this user.
    """
    stated = console.read_settings().stated
    if KEY in stated:
        return
    try:
        own = _own_members(console)
    except MeshError:
        return
    if not own:
        return
    if not console.asks_person():
        console.note(
            "to allow the prompts of sessions here from another machine: "
            f"hivemesh machine trust {shown(quote(machine(own[0])))} --sessions yes"
        )
        return
    console.warn("The agents here can take answers, instructions and lessons from your other machines.")
    console.warn(SPEAK_WARNING)
    question = "May {} allow their prompts and control them?"
    agreed = _ask_once(console, question, undecided_machines(console))
    # A machine that has just joined may only now have heard who has left.
    named = [machine(peer) for peer in _own_members(console) if peer["node"] in agreed]
    console.call("config.set", {"key": KEY, "value": ",".join(named)})
    # Who trusts no machine with prompts will not give all of them a shell.
    question = "May all your machines, also later ones, open terminals here as you, without asking?"
    if named and "terminals.allow" not in stated and console.ask(question):
        console.call("config.set", {"key": "terminals.allow", "value": "mine"})


def instruct_question(guest: str, host: str) -> str:
    """Return the question by which a person at a terminal gives the right ``sessions``."""
    return f"May {guest} answer and instruct the agents on {host}, also from paired phones, and so run commands as you?"


def is_managed(console: Console) -> bool:
    """Tell whether the person's admin machines have all rights here."""
    return console.read_settings().managed


def end_managed(console: Console) -> None:
    """After a no, switch off the setting that would override it."""
    if is_managed(console):
        console.call("config.set", {"key": "managed", "value": "off"})
        console.note("the setting managed is now off, so your admin machines must ask too")


def undecided_machines(console: Console, *, with_speakers: bool = False) -> dict[str, str]:
    """Label the machines that neither have the right ``sessions`` here nor got a no, without absent namesakes;
    ``with_speakers`` adds those that have it.
    """
    own = _own_members(console)
    gaps: Any = console.call("trust.gaps")
    own = [peer for peer in own if peer["node"] in gaps["undecided"] or (with_speakers and "speak" in peer["may"])]
    return {peer["node"]: _label(peer) for peer in labelled(console, own)}


def _ask_once(console: Console, question: str, labels: Mapping[str, str]) -> list[str]:
    each = {node: question.replace("{}", label, 1) for node, label in labels.items()}
    return console.ask_which(question.replace("{}", ", ".join(labels.values()), 1), each) if labels else []


def ask_speakers(console: Console, labels: Mapping[str, str], host: str) -> dict[str, str]:
    """Ask once which machines get the right ``sessions`` on a new one; returns ``yes`` or ``no`` by id."""
    agreed = _ask_once(console, instruct_question("{}", host), labels)
    return {node: "yes" if node in agreed else "no" for node in labels}


def trusted_machines(console: Console) -> list[str]:
    """List the ids of "all your machines": those that the person trusts here, or on the inviter before this joined."""
    gaps: Any = console.call("trust.gaps")
    return list(gaps["trusted"])


def keep_trusted(console: Console, labels: Mapping[str, str]) -> dict[str, str]:
    """Leave out the machines that a yes to all does not cover, and say so."""
    trusted = trusted_machines(console)
    if others := [label for node, label in labels.items() if node not in trusted]:
        console.note(
            f"you have not trusted {', '.join(others)}, which must ask here; "
            "to change that: hivemesh machine trust MACHINE --sessions yes"
        )
    return {node: label for node, label in labels.items() if node in trusted}


def settle_speakers(console: Console, *, chooses: bool) -> None:
    """On a new machine, give the right ``sessions`` to the trusted others, or to those that the person chooses."""
    labels = undecided_machines(console)
    if chooses:
        words = ask_speakers(console, labels, "this machine")
    else:
        words = dict.fromkeys(keep_trusted(console, labels), "yes")
    for node, word in words.items():
        try:
            console.call("machine.trust.change", {"machine": node, "sessions": word})
        except MeshError as error:
            console.warn(f"warning: nothing was changed for {labels[node]}: {shown(error.message)}")


def inherited_by(console: Console, node: str) -> list[str]:
    """List the rights that a yes gives a new machine here, because all of the person's machines have them."""
    gaps: Any = console.call("trust.gaps")
    return list(gaps.get("inherited", {}).get(node, ()))


@contextmanager
def after_joining(console: Console) -> Iterator[None]:
    """Turn a failure into a warning, since the machine has joined."""
    with suppress(MeshError):  # A node that has joined opens its new mesh, which can cut the first call off.
        console.call(replies.STATUS)
    try:
        yield
    except MeshError as error:
        console.warn(f"warning: {shown(error.message)}; to see or change rights: hivemesh machine trust")


def announce(console: Console, *, to_inviter: bool) -> None:
    """Have the person's machines ask about this new one, as far as its inviter has not answered for them."""
    if console.call("pair.introduce", {"inviter": to_inviter}, timeout_s=None):
        console.warn(
            "Some of your other machines now ask whether this one may control their agents. "
            "To answer, type there: hivemesh inbox"
        )


def _label(peer: replies.Peer) -> str:
    """Name a machine in a question. Just after a join every record is new, so only a link shows who is live."""
    has_namesake = peer.get("label") not in (None, peer["name"])
    is_new = peer["state"] == "live" or peer["last_seen_s"] is None
    if has_namesake and is_new and not peer["link"]:
        return shown(f"{peer['name']}~{peer['node'][:4]} (not reached yet)")
    return shown(machine(peer))


def _own_members(console: Console) -> list[replies.Peer]:
    peers = console.call(replies.PEERS, {"members": True})
    return [peer for peer in peers if peer["mine"] and "member" in peer["roles"] and peer["state"] != "expired"]


def settle_runs(console: Console, *, after_join: bool = False) -> None:
    """Ask whether the user's other machines may run tasks here, unless it was decided; without a terminal, print how to
    allow it.

    It is decided if the settings file has ``runs``, or the node was started with ``--runs mine`` or ``--runs off``.
    """
    if "runs" in console.read_settings().stated:
        return
    sandboxed = False
    with suppress(MeshError):
        status = console.call(replies.STATUS)
        if status["runs"] != "ask":
            return
        sandboxed = status["sandbox"] != "none"
    about = IN_A_SANDBOX if sandboxed else NO_SANDBOX
    if not console.asks_person():
        console.note(
            "tasks of your other machines wait here for your approval; to run them without asking: "
            "hivemesh config set runs mine"
        )
        console.note(about)
        return
    allowed = console.ask(f"May your other machines run tasks here without asking each time? {about}")
    console.call("config.set", {"key": "runs", "value": "mine" if allowed else "ask"})
    if after_join and not allowed:
        end_managed(console)
