"""Declaration of an operation of the node, with the rights of its callers."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Literal, NamedTuple

from node.base.replies import Name


class Operation(NamedTuple):
    """An operation that commands, routes and tools call by its name.

    Attributes:
        name: The words of its command joined by dots, and further ones for an option or a step.
        handler: Its method on the feature's service, such as ``send`` or ``files.export``.
        agents: ``refused`` if it grants access, removes caution, changes what the hive believes or speaks for the user.
            ``allowed`` tells the handler the calling agent, to which it gives only that agent's project. ``unchecked``
            is for operations that scripts poll and that answer all callers alike: the caller's parents are not read.
        person_only: Arguments that an agent may not pass, each with its option.
        command: Its name in a refusal, if that is not ``name`` with spaces for dots.
        shows_presence: A person who calls it is at work; operations that only read may come from a status bar.
    """

    name: Name
    handler: str
    agents: Literal["allowed", "refused", "unchecked"]
    person_only: Mapping[str, str] = MappingProxyType({})
    command: str = ""
    shows_presence: bool = False
