"""The one question about rights when a machine is added: by pairing, ``join`` or ``invite --ssh``."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from mesh.base.errors import MeshError
from node.base import replies
from node.base.peers.rights import SHARED_RIGHTS, in_words
from node.cli.console import Console, shown
from node.cli.shared.right_questions import (
    after_joining,
    announce,
    instruct_question,
    is_managed,
    keep_trusted,
    undecided_machines,
)

CHOICES = "[y/N, or c to choose]"
_WITH_SESSIONS = ("updates", "approvals")
"""Inherited rights that have no question of their own."""
_ASKED = ("runs", "terminals", "sessions")

ChangeSetting = Callable[[str, str, str], object]
"""Takes ``set`` or ``add``, a key and a value, as ``config`` does."""


class OfferedRight(NamedTuple):
    """A right in words, with its setting; only some settings can name a single machine."""

    words: str
    key: str
    is_by_name: bool = False

    @property
    def option(self) -> str:
        """Its name in ``machine trust``."""
        return self.key.partition(".")[0]


def offered_rights(*, has_sandbox: bool) -> list[OfferedRight]:
    """List the rights on one machine. Updates are left out, because they replace the code that checks rights."""
    return [
        OfferedRight(f"run commands and agents {'in a' if has_sandbox else 'as you, with no'} sandbox", "runs"),
        OfferedRight("open terminals as you, with access to all your files", "terminals.allow"),
        OfferedRight("answer agents' prompts and give them instructions", "sessions.answer_from", is_by_name=True),
    ]


def consent(guests: Sequence[str], account: str = "this account", hosts: Sequence[str] = ()) -> str:
    """Say who gets what by a yes, in the words after "give".

    Args:
        guests: The machines that the person is asked about.
        account: The account to which all of the person's machines get access.
        hosts: Further machines, to which only the guests get access.
    """
    named = ", ".join(guests)
    everybody = "all your machines"
    if guests:
        everybody = f"{named} and all your other machines"
    sentence = (
        f"{everybody}, also later ones, full access to {account}, as with ssh, and their phones access to its agents"
    )
    if hosts:
        sentence += f"; {named} gets the same on {', '.join(hosts)}"
    return sentence


def answerable_hosts(console: Console, guest: str = "") -> dict[str, str]:
    """Label the other machines that follow an answer given here, by id; without the guest's namesakes."""
    gaps: Any = console.call("trust.gaps")
    hosts = gaps["answers_for"]
    return {node: shown(label) for node, label in hosts.items() if shown(label).partition("~")[0] != guest}


def answer_for(console: Console, about: Mapping[str, str], guest: str, hosts: Mapping[str, str], word: str) -> None:
    """Answer for several machines about the ``machine`` or ``invite`` in ``about``; with ``choose``, ask for each."""
    yes_on = [
        node
        for node, host in hosts.items()
        if word == "yes" or (word == "choose" and console.ask(instruct_question(guest, host)))
    ]
    no_on = sorted(hosts.keys() - set(yes_on))
    console.call("machine.trust.change", {**about, "yes_on": yes_on, "no_on": no_on, "trust": word == "yes"})


def ask_after_join(console: Console) -> None:
    """On a machine that has just joined, ask once what the person's other machines may do here."""
    with after_joining(console):
        announce(console, to_inviter=True)
        guests = undecided_machines(console, with_speakers=True)  # A machine may return to its earlier fleet.
        trusted = keep_trusted(console, guests)
        word = console.ask_word(f"Give {consent(list(trusted.values()))}? {CHOICES}", "choose")
        if word == "yes":
            guests = trusted
        has_sandbox = console.call(replies.STATUS)["sandbox"] != "none"
        rights = [right for right in offered_rights(has_sandbox=has_sandbox) if not right.is_by_name]
        if word != "yes":
            rights = choose(console, rights, "", "this machine") if word == "choose" else []
            end_earlier_rights(console, rights)
        grant(console, rights, "", change_here(console))
        for node, guest in guests.items():
            speaks = word == "yes" or (word == "choose" and console.ask(instruct_question(guest, "this machine")))
            words = _answer_about(console, node, speaks=speaks)
            console.call("machine.trust.change", words | {"untrusted": not speaks and not rights})
        if "runs" not in console.read_settings().stated:  # So that `init` does not ask again.
            console.call("config.set", {"key": "runs", "value": "ask"})


def _answer_about(console: Console, node: str, *, speaks: bool) -> dict[str, object]:
    """Return the arguments of ``machine.trust.change`` for one machine; a no also ends an earlier naming."""
    if speaks:
        return {"machine": node, "sessions": "yes"}
    words: dict[str, object] = {"machine": node, "sessions": "no"}
    settings = console.read_settings()
    if any(node.startswith(entry.rpartition("~")[2]) for entry in (*settings.approvers, *settings.answer_from)):
        words["approvals"] = "no"
    return words


def overridden_settings(settings: Mapping[str, object], chosen: Sequence[OfferedRight]) -> dict[str, str]:
    """Return new values for the settings of ``machine trust`` that give all machines more than was chosen."""
    given = {right.key for right in chosen}
    if "terminals.allow" in given:  # A shell can install an update anyway.
        given.add("updates")
    values = {
        key: "ask" for key in ("runs", "terminals.allow", "updates") if key not in given and settings[key] == "mine"
    }
    if settings.get("managed"):
        values["managed"] = "off"
    return values


def end_earlier_rights(console: Console, chosen: Sequence[OfferedRight]) -> None:
    """On a new machine, let a no override the settings from before."""
    trust: Any = console.call("machine.trust")
    for key, value in overridden_settings(trust["settings"], chosen).items():
        changed: Any = console.call(replies.CONFIG_SET, {"key": key, "value": value})
        if changed["applied"]:
            console.note(f"changed the earlier setting {key} to {value}")
        else:
            console.warn(f"warning: {key} was given as an option of `up`, and applies until HiveMesh stops")
    if all(right.key != "runs" for right in chosen):
        gaps: Any = console.call("trust.gaps")
        for node, inherited in gaps.get("inherited", {}).items():
            if "runs" in inherited:  # By a line of the policy, or by that option.
                console.call("machine.trust.change", {"machine": node, "refused": ["runs"]})


def choose(
    console: Console, rights: Sequence[OfferedRight], guest: str, host: str, inherited: Sequence[str] = ()
) -> list[OfferedRight]:
    """Ask about each right, and return those that the person gives; one that all machines have concerns the guest."""
    chosen = []
    for right in rights:
        who = guest if right.is_by_name or right.option in inherited else "all your machines, also later ones,"
        further = in_words([name for name in inherited if name in _WITH_SESSIONS]) if right.is_by_name else ""
        if console.ask(f"On {host}, may {who} {', '.join(filter(None, (further, right.words)))}?"):
            chosen.append(right)
    return chosen


def store_answers(
    console: Console, chosen: Sequence[OfferedRight], guest_id: str, inherited: Sequence[str] | None
) -> bool:
    """Store the noes to the other rights; returns whether that worked.

    A new guest gets only the chosen ones of what all machines have (``inherited``). With None this machine is the new
    one, and the noes were for all.
    """
    given = {right.option for right in chosen}
    try:
        words = _answer_about(console, guest_id, speaks="sessions" in given)
        if inherited is None:
            words["untrusted"] = not given
            if not given.issuperset(_ASKED):
                end_earlier_rights(console, chosen)
        else:
            if is_managed(console):  # Else the guest would get all rights if it became an admin.
                inherited = list(SHARED_RIGHTS)
            given.update(_WITH_SESSIONS if "sessions" in given else ())
            words["must_ask"] = "no" if given else None
            words["refused"] = [right for right in inherited if right not in given]
        console.call("machine.trust.change", words)
    except MeshError as error:
        console.warn(f"warning: the earlier rights stay: {shown(error.message)}")
        return False
    return True


def grant(console: Console, rights: Sequence[OfferedRight], guest_id: str, change: ChangeSetting) -> bool:
    """Set the rights, and return whether all are in force; a failure is a warning, since the machine has joined."""
    problems = []
    for right in rights:
        try:
            found = change("add", right.key, guest_id) if right.is_by_name else change("set", right.key, "mine")
        except MeshError as error:
            problems.append(f"{right.key} was not set: {shown(error.message)}")
            continue
        if not (isinstance(found, dict) and found.get("applied")):
            problems.append(f"{right.key} applies only at the next start")
    for problem in problems:
        console.warn(f"warning: {problem}")
    return not problems


def change_here(console: Console) -> ChangeSetting:
    """Return the function that changes a setting of this machine."""
    return lambda how, key, value: console.call("config.set", {"how": how, "key": key, "value": value})
