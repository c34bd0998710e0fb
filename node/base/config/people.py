"""Adds ids to the people and machines that a setting names, so that the file stays unambiguous if another one gets the
same name.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from mesh.base.errors import Usage
from mesh.base.names import OwnerId, base32, name_key
from mesh.base.ports import Member
from node.base.config.gate_rules import quoted
from node.base.config.policy_rules import person_text
from node.base.peers.machine_names import find_machine

PEOPLE_LISTED_MAX = 6
"""People listed in the hint if a name matches nobody or several people."""
_OWNER = re.compile(r"""(?<!\S)owner=("(?:\\.|[^"\\])*"|'[^']*'|\S+)""")


def find_person(text: str, members: Sequence[Member]) -> str:
    """Find a person by name.

    Args:
        text: A name, or a name with the start of an id: ``ben~7f3k``.
        members: All machines of the mesh, with this one; expelled ones are ignored.

    Returns:
        The name with the full id, as in a policy line.

    Raises:
        Usage: Nobody has this name, or several people have it; the hint lists them.
    """
    name, _, mark = text.partition("~")
    people = {member.owner: member.owner_name for member in members if member.is_in}
    called = [
        owner
        for owner, known in people.items()
        if name_key(known) == name_key(name) and base32(owner).startswith(mark.lower())
    ]
    if len(called) == 1:
        return person_text(people[called[0]], called[0])
    if called:
        raise Usage(f"{len(called)} people have the name {name[:63]}", hint=f"choose one: {_listed(people, called)}")
    raise Usage(f"nobody in this mesh has the name {text[:63]}", hint=f"known people: {_listed(people, list(people))}")


def machines_with_ids(names: str, members: Sequence[Member]) -> str:
    """Add the full id to every machine in a setting.

    Args:
        names: Names, separated by commas.
        members: As for :func:`find_person`.

    Raises:
        Usage: No machine has a name, or several have it.
    """
    found = [find_machine(name.strip(), members) for name in names.split(",") if name.strip()]
    return ",".join(f"{member.name}~{base32(member.node)}" for member in found)


def _listed(people: dict[OwnerId, str], some: Sequence[OwnerId]) -> str:
    return ", ".join(person_text(people[owner], owner) for owner in some[:PEOPLE_LISTED_MAX])


def with_ids(lines: str, members: Sequence[Member]) -> str:
    """Add the full id to every person in policy lines.

    Args:
        lines: The lines; a person with a full id stays unchanged, even if unknown in this mesh.
        members: As for :func:`find_person`.

    Raises:
        Usage: Nobody has a name, or several people have it.
    """

    def found(match: re.Match[str]) -> str:
        typed = match[1]
        value = re.sub(r"\\(.)", r"\1", typed[1:-1]) if typed[0] in "\"'" else typed
        whole = re.search(r"(^|~)[a-z2-7]{26}$", value)
        return match[0] if whole else f"owner={quoted(find_person(value, members))}"

    return _OWNER.sub(found, lines)
