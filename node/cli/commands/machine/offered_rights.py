"""The one question about rights when a machine is added: by pairing, ``join`` or ``invite --ssh``."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from mesh.base.errors import MeshError
from node.base import replies
from node.base.config.settings import load_settings
from node.base.peers.rights import SHARED_RIGHTS, in_words, speak_question
from node.cli.client import call
from node.cli.console import Console, shown
from node.cli.shared.right_questions import after_joining, announce, undecided_machines

CHOICES = "[y/N, or c to choose]"
_WITH_SESSIONS = ("updates", "approvals")
"""Inherited rights that have no question of their own."""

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


def consent(guests: Iterable[str], hosts: Iterable[str], *, has_sandbox: bool, takes_updates: bool = False) -> str:
    """Say what a yes gives on one side, in the words after "would".

    Args:
        guests: The machines that get the right ``sessions``.
        hosts: Where they get it: first the machine that gives all rights, as ``here`` or ``on NAME``, then the names
            of others.
        has_sandbox: That machine has a sandbox.
        takes_updates: It installs the updates of all machines.
    """
    place, *others = hosts
    further = f" and on {', '.join(others)}" if others else ""
    return (
        f"let {', '.join(guests)} see, answer and instruct agents {place}{further}, and let all your machines, also "
        f"later ones, approve tasks, {'update HiveMesh, ' if takes_updates else ''}run "
        f"{'sandboxed commands' if has_sandbox else 'commands'} and open terminals as you"
        f"{f' {place}' if others else ''}, with all your files, without asking"
    )


def answerable_hosts(console: Console, guest: str = "") -> dict[str, str]:
    """Label the other machines that follow an answer given here, by id; without the guest's namesakes."""
    gaps: Any = call(console.home, "trust.gaps")
    hosts = gaps.get("answers_for", {})  # The running node may be older.
    return {node: shown(label) for node, label in hosts.items() if shown(label).partition("~")[0] != guest}


def answer_for(console: Console, about: Mapping[str, str], guest: str, hosts: Mapping[str, str], word: str) -> None:
    """Answer for several machines about the ``machine`` or ``invite`` in ``about``; with ``choose``, ask for each."""
    yes_on = [
        node
        for node, host in hosts.items()
        if word == "yes" or (word == "choose" and console.ask(speak_question(guest, host)))
    ]
    if hosts:
        call(console.home, "trust.change", {**about, "yes_on": yes_on, "no_on": sorted(hosts.keys() - set(yes_on))})


def ask_after_join(console: Console) -> None:
    """On a machine that has just joined, ask once what the person's other machines may do here."""
    with after_joining(console):
        announce(console, to_inviter=True)
        status = call(console.home, replies.STATUS)
        has_sandbox = status["sandbox"] != "none"
        guests = undecided_machines(console)
        sentence = consent(list(guests.values()) or ["no further machine"], ["here"], has_sandbox=has_sandbox)
        word = console.ask_word(f"Will you {sentence}? {CHOICES}", "choose")
        rights = [right for right in offered_rights(has_sandbox=has_sandbox) if not right.is_by_name]
        if word != "yes":
            rights = choose(console, rights, "", "this machine") if word == "choose" else []
        grant(console, rights, "", change_here(console))
        for node, guest in guests.items():
            speaks = word == "yes" or (word == "choose" and console.ask(speak_question(guest, "this machine")))
            call(console.home, "trust.change", {"machine": node, "sessions": "yes" if speaks else "no"})
        if "runs" not in load_settings(console.home, console.environ).stated:  # So that `init` does not ask again.
            call(console.home, "config.set", {"key": "runs", "value": "ask"})
        if word != "yes" and (kept := inherited_rights(console)):
            console.note(f"your machines may {' and '.join(kept)} here; to change that: hivemesh machine trust")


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

    A new guest loses what it has ``inherited``. With None this machine is the new one, and the noes were for all.
    """
    given = {right.option for right in chosen}
    words: dict[str, object] = {"machine": guest_id, "sessions": "yes" if "sessions" in given else "no"}
    try:
        if inherited is None:
            trust: Any = call(console.home, "trust.show")
            for option, key in (("runs", "runs"), ("terminals", "terminals.allow")):
                if option not in given and trust["settings"][key] == "mine":
                    words[option] = "ask"
        else:
            given.update(_WITH_SESSIONS if "sessions" in given else ())
            words["refused"] = [right for right in inherited if right not in given]
        call(console.home, "trust.change", words)
    except MeshError as error:
        console.warn(f"warning: the earlier rights stay: {shown(error.message)}")
        return False
    return True


def inherited_rights(console: Console) -> list[str]:
    """List in words what every machine of the person may already do here without asking."""
    settings = load_settings(console.home, console.environ)
    values = {"runs": settings.runs, "terminals": settings.terminals_allow, "updates": settings.updates}
    return [SHARED_RIGHTS[right] for right, value in values.items() if value == "mine"]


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
    return lambda how, key, value: call(console.home, "config.set", {"how": how, "key": key, "value": value})
