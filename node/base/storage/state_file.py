"""A value that a feature holds in memory and stores as a checksummed JSON file."""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import partial
from typing import Any, Generic, TypeVar

import trio

from mesh.base.codec import Malformed
from node.base.storage.checksummed import read_object, store_object

T = TypeVar("T")
Json = dict[str, Any]


class StateFile(Generic[T]):
    """Reads its file once, and is then its only writer.

    Args:
        path: The file, which :mod:`node.base.home.files` declares.
        empty: The state while the file is missing or damaged.
        decode: Makes the state from the stored fields; an error of value, type or key means damage.
        encode: Makes the fields to store; None deletes the file.
        failure: Start of the message for a failed write, by default "cannot write PATH".
        hint: The hint of that error.

    Attributes:
        state: The state that was last read or written.
        damaged: The file could not be read, and was not written since.
    """

    def __init__(
        self,
        path: str,
        empty: T,
        decode: Callable[[Json], T],
        encode: Callable[[T], Json | None],
        *,
        failure: str = "",
        hint: str = "",
    ) -> None:
        self.path, self._encode = path, encode
        self._store = partial(store_object, path, failure=failure, hint=hint)
        self._writing = trio.Lock()
        self.state, self.damaged = empty, os.path.lexists(path)
        try:
            if (fields := read_object(path)) is not None:
                self.state, self.damaged = decode(fields), False
        except _decoding_errors():
            pass

    def write(self, state: T, *, durable: bool = True) -> None:
        """Replace the state; blocks.

        Raises:
            OurFault: It cannot be written; the old state holds.
        """
        self._store(self._encode(state), durable=durable)
        self.state, self.damaged = state, False

    async def save(self, state: T, *, durable: bool = True, if_changed: bool = False) -> None:
        """Run :meth:`write` in a thread, after the earlier writes. A cancellation waits for it."""
        await self.change(lambda _: state, durable=durable, if_changed=if_changed)

    async def change(self, change: Callable[[T], T], *, durable: bool = True, if_changed: bool = False) -> None:
        """Save a function of the state that the earlier writes leave."""
        with trio.CancelScope(shield=True):
            async with self._writing:
                if (state := change(self.state)) != self.state or not if_changed:
                    await trio.to_thread.run_sync(partial(self.write, state, durable=durable))


def typed_file(path: str, empty: T, shape: type[T], field: str = "") -> StateFile[T]:
    """Open a file whose state msgspec converts; the state is the whole file, or the value of its one ``field``."""
    import msgspec  # It loads slowly.

    if not field:
        return StateFile(path, empty, partial(msgspec.convert, type=shape), msgspec.to_builtins)
    return StateFile(
        path,
        empty,
        lambda fields: msgspec.convert(fields[field], shape),
        lambda state: {field: msgspec.to_builtins(state)},
    )


def _decoding_errors() -> tuple[type[Exception], ...]:
    from msgspec import ValidationError  # It loads slowly, and Python calls this only once an error has occurred.

    return AttributeError, KeyError, TypeError, ValueError, Malformed, ValidationError
