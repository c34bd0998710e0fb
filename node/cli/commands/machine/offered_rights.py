"""The rights that a person gives to a machine that was just added, by pairing in the full screen or over ssh."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from mesh.base.errors import MeshError
from node.base.config.settings import load_settings
from node.base.peers.rights import SHARED_RIGHTS, in_words
from node.cli.client import call
from node.cli.console import Console, shown

LATER_MACHINES = "Machines that you have or add later may run commands and open terminals too."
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


def describe(console: Console, rights: Sequence[OfferedRight], guest: str, host: str) -> None:
    """Print what the machine ``guest`` would be able to do on ``host``."""
    console.warn(f"On {host}, {guest} may then, without asking:")
    for right in rights:
        console.warn(f"  - {right.words}")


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
