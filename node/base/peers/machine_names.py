"""Finds the machine that a user names in a command, and formats machine names for display."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from mesh.base.errors import Refused, Usage
from mesh.base.names import NodeId, base32, fingerprint_text, name_key, suffix
from mesh.base.ports import Directory, Member

if TYPE_CHECKING:
    from node.base.operations.call import Call

PREFIX_CHARS_MIN = 4
"""Characters of a fingerprint that a command needs to find a machine; fewer match none."""
CANDIDATES_MAX = 6
"""Machines listed in an error message; further ones are left out."""

GONE = ("gone", "expelled")
"""States of machines that can be removed from the lists."""


class NoSuchMachine(Usage):
    """No machine of this mesh has the given name."""

    kind = "unknown_machine"


class AmbiguousMachine(Usage):
    """Several machines have the given name."""

    kind = "ambiguous_machine"


def title(member: Member) -> str:
    """Return a machine's name with a suffix that distinguishes it from others of the same name: ``mini~k7q2``."""
    return f"{member.name}~{suffix(member.node)}"


def machine_labels(members: Sequence[Member]) -> dict[NodeId, str]:
    """Return the names that people are shown: without the suffix where nothing else can be meant.

    A machine chooses its own name. So the suffix stays for another person's machine, for one that is no member any
    more, for a name with letters outside ASCII, which can imitate any other, and for names that look alike. It also
    stays where a command would take the name for something else: a fingerprint, or ``here``.
    """
    present = [member for member in members if member.is_in]
    looks = Counter(_look(member.name) for member in present)
    fingerprints = {_fingerprint(member)[:PREFIX_CHARS_MIN] for member in present}
    labels = {member.node: member.label if member.has_namesake else title(member) for member in members}
    for member in present:
        typed = member.name.replace("-", "").lower()
        is_reserved = typed == "here" or typed[:PREFIX_CHARS_MIN] in fingerprints
        if member.mine and member.name.isascii() and looks[_look(member.name)] == 1 and not is_reserved:
            labels[member.node] = member.name
    return labels


def _look(name: str) -> str:
    """Reduce a name so that those which a hurried reader confuses are equal, such as ``mini`` and ``rn1ni``."""
    letters = re.sub(r"[\W_]", "", name_key(name).replace("|", "l"))
    return letters.replace("rn", "m").replace("vv", "w").translate(str.maketrans("01i", "oll"))


def expiry_of(name: str) -> tuple[str, str]:
    """Return the cause and the mend for a machine that cannot be used because its certificate has expired."""
    return (
        f"the certificate of {name} has expired",
        f"if it is off, start it; if that does not help, on an admin machine: hivemesh machine key renew {name}",
    )


def machine_by_id(node: str, members: Iterable[Member]) -> Member | None:
    """Find a machine by its whole id as text."""
    return next((member for member in members if base32(member.node) == node), None)


def find_machine(text: str, members: Sequence[Member], *, expelled_too: bool = False) -> Member:
    """Find a machine by the text that a user typed.

    Args:
        text: A name, a name with suffix, or the first four or more characters of a fingerprint, whose case and dashes
            are ignored.
        members: The machines to search; those that left or were expelled are ignored.
        expelled_too: Find an expelled machine if no member matches.

    Returns:
        The machine.

    Raises:
        NoSuchMachine: No machine matches, or only one that left or was expelled.
        AmbiguousMachine: Several machines match; the hint lists them.
    """
    present = [m for m in members if m.is_in]
    if found := _only_match(text, present):
        return found
    if expelled_too and (found := _only_match(text, [m for m in members if m.state == "expelled"])):
        return found
    if out := _matching(text, [m for m in members if not m.is_in]):
        how = "left this mesh" if out[0].left else "was expelled from this mesh"
        raise NoSuchMachine(f"{title(out[0])} {how}", hint="a new invite admits that machine again, with a new key")
    raise _unknown(text, present)


def find_gone(text: str, members: Sequence[Member]) -> Member:
    """Find a gone or expelled machine by the text that a user typed.

    Args:
        text: As for ``find_machine``.
        members: The machines to search.

    Raises:
        NoSuchMachine, AmbiguousMachine: As for ``find_machine``.
        Refused: The machine is neither gone nor expelled.
    """
    if found := _only_match(text, [m for m in members if m.state in GONE]):
        return found
    present = find_machine(text, members)
    raise Refused(
        f"{title(present)} is {present.state}, not gone",
        reason="not_gone",
        hint=f"to remove it from the mesh for good: hivemesh machine remove {present.unique_name}",
    )


def _only_match(text: str, members: Sequence[Member]) -> Member | None:
    """Return the one machine that matches a text, or None; several are an error."""
    named = _matching(text, members)
    if len(named) > 1:
        listed = ", ".join(f"{title(m)} ({m.state})" for m in named[:CANDIDATES_MAX])
        raise AmbiguousMachine(f"{len(named)} machines are called {text[:80]}", hint=f"use one of: {listed}")
    return named[0] if named else None


def named_other(call: Call, directory: Directory) -> Member:
    """Find the other machine in a call's argument ``node``; raises as :func:`find_other` does."""
    return find_other(call.text("node", bytes_max=256), directory.me, directory.members())


def find_other(text: str, me: Member, others: Sequence[Member], *, prefer_live: bool = False) -> Member:
    """Find a machine by the text that a user typed, where this machine is not allowed.

    Args:
        text: As for ``find_machine``.
        me: This machine; a name that it shares with another one is ambiguous.
        others: The machines to search.
        prefer_live: Choose the one live machine among several of one owner with exactly this name. The others may be
            earlier keys of a machine that left while this one was off.

    Raises:
        NoSuchMachine: As for ``find_machine``; the hint does not list this machine.
        AmbiguousMachine: As for ``find_machine``.
        Refused: The text names this machine.
    """
    named = [m for m in (me, *others) if m.is_in and m.name == text]
    live = [m for m in named if m.state == "live"]
    if prefer_live and len(live) == 1 and len({m.owner for m in named}) == 1 and live[0] is not me:
        return live[0]
    found = find_machine(text, [me, *others] if _matching(text, [me]) else others)
    if found.node == me.node:
        raise Refused(
            "that is this machine itself",
            reason="self",
            hint="choose another one; list them with: hivemesh machine list",
        )
    return found


def _matching(text: str, present: Sequence[Member]) -> list[Member]:
    """List the machines that match a text."""
    name, _, node_prefix = text.partition("~")
    named = [m for m in present if name_key(m.name) == name_key(name)] if name.strip() else []
    if node_prefix:
        node_prefix = node_prefix.partition(" (")[0]  # A label can be given as it was shown, with its state.
        named = [m for m in named if base32(m.node).startswith(node_prefix.strip().lower())]
    else:
        # A machine chooses its own name. So a name that looks like another machine's fingerprint must not take
        # precedence.
        typed = text.replace("-", "").strip().lower()
        whole = [m for m in present if typed in (_fingerprint(m), base32(m.node))]
        starting = [m for m in present if _fingerprint(m).startswith(typed)] if len(typed) >= PREFIX_CHARS_MIN else []
        named = whole or [*named, *(m for m in starting if m not in named)]
    return named


def nearest_machine(text: str, names: Sequence[str]) -> str:
    """Return the start of a hint that suggests the name nearest to a mistyped one; empty if none is near."""
    from difflib import get_close_matches

    close = get_close_matches(text[:80].lower(), names, 1, 0.7)
    return f"did you mean {close[0]}? " if close else ""


def _unknown(text: str, present: Sequence[Member]) -> NoSuchMachine:
    if 0 < len(text.replace("-", "").strip()) < PREFIX_CHARS_MIN:
        hint_start = f"give at least {PREFIX_CHARS_MIN} characters of a fingerprint; "
    else:
        hint_start = ""
    labels = machine_labels(present)
    known = ", ".join(labels[m.node] for m in present[:CANDIDATES_MAX])
    if len(present) > CANDIDATES_MAX:
        known += f" and {len(present) - CANDIDATES_MAX} more (hivemesh machine list)"
    if clusters := [name for m in present if m.mine for name in m.clusters][:CANDIDATES_MAX]:
        known += f"; clusters, for run, delegate and jobs: {', '.join(clusters)}"
    hint_start = nearest_machine(text, [m.name for m in present]) + hint_start
    return NoSuchMachine(
        f"no machine is called {text[:80]}",
        hint=f"{hint_start}known machines: {known}" if known else "invite one: hivemesh invite",
    )


def _fingerprint(member: Member) -> str:
    return fingerprint_text(member.public_key).replace("-", "")


def may_replace(new: Member, older: Member) -> bool:
    """Tell whether an own machine has the name of an absent one, as after a new installation."""
    is_absent = older.is_in and older.state != "live" and older.node != new.node
    return is_absent and new.mine and older.mine and name_key(new.name) == name_key(older.name)
