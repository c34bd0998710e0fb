"""Runs independent git commands at the same time, since starting git takes longer than most of its work."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, TypeVar

import trio

from mesh.base.errors import MeshError

A = TypeVar("A")
B = TypeVar("B")


async def run_both(first: Callable[[], Awaitable[A]], second: Callable[[], Awaitable[B]]) -> tuple[A, B]:
    """Run two functions at the same time, and return their results.

    Raises:
        MeshError, OSError: As if they had run in turn: an error of the first cancels the second, and one of the second
            is raised only after the first has succeeded.
    """
    results: dict[int, Any] = {}
    errors: dict[int, Exception] = {}

    async def run(place: int, function: Callable[[], Awaitable[object]]) -> None:
        try:
            results[place] = await function()
        except (MeshError, OSError) as error:
            errors[place] = error
            if place == 0:
                nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(run, 1, second)
        await run(0, first)
    if errors:
        raise errors[min(errors)]
    return results[0], results[1]
