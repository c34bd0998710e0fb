"""Finds a thing by the start of its id."""

from __future__ import annotations

from mesh.base.errors import AMBIGUOUS, Usage
from mesh.base.printable import one_line

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable
    from typing import TypeVar

    Thing = TypeVar("Thing")

_NAMED_MAX = 5
_SHOWN_CHARS = 40


def short_session(session: str) -> str:
    """Shorten a session's id. A UUID of version 7 begins with its time, so eight characters last for a minute."""
    return session[:13] if session[13:15] == "-7" else session[:8]


def find_by_id(
    noun: str,
    start: str,
    things: Iterable[Thing],
    id_of: Callable[[Thing], str] = str,
    *,
    chars_min: int = 1,
    exact_wins: bool = False,
) -> list[Thing]:
    """List the things that have the one id with this start, such as a session's rows on two machines.

    Args:
        noun: The things' name in the plural, for the error.
        start: The id or its start.
        things: All that the caller may see; the error names their ids.
        id_of: Gives the id of a thing.
        chars_min: A shorter start finds nothing.
        exact_wins: An id that equals ``start`` goes before longer ones. Leave it off where another machine could catch
            an order by publishing a short id.

    Raises:
        Usage: Several ids have this start; its reason is AMBIGUOUS.
    """
    found = [thing for thing in things if id_of(thing).startswith(start)]
    ids = sorted(set(map(id_of, found)))
    if exact_wins and start and start in ids:
        return [thing for thing in found if id_of(thing) == start]
    if len(start) < chars_min:
        return []
    if len(ids) > 1:
        named = [one_line(id_, _SHOWN_CHARS) for id_ in ids[:_NAMED_MAX]]
        if len(ids) > _NAMED_MAX:
            named.append("...")
        raise Usage(
            f"{start[:_SHOWN_CHARS]!r} matches several {noun}: {', '.join(named)}",
            reason=AMBIGUOUS,
            hint="type more characters of the id",
        )
    return found
