"""Masks secret values in a task's output: variables that the requester sent, and an agent's login.

Masked are the value itself, each line of a multi-line value, and its base64 forms at any position in the encoded text,
also if the value arrives in pieces. Other transformations (reversed, hashed, wrapped differently) are not masked, and
neither are files.

An executor imports this module only for tasks with such values, so it imports little.
"""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Callable, Iterable

MASK = b"***"
MASKED_BYTES_MIN = 4
"""Shortest value or line that is masked; shorter ones appear by chance in any output."""
FOLD_CHARS = 76
"""Line length of base64 text, as the program ``base64`` and mail write it."""


def forms_of(values: Iterable[bytes]) -> list[bytes]:
    """List the byte strings to mask, the longest first.

    Args:
        values: The secret values.
    """
    forms: set[bytes] = set()
    for value in values:
        forms |= {value, value.strip(), *map(bytes.strip, value.splitlines())}
        if len(value) >= MASKED_BYTES_MIN:
            forms |= {form for before in range(3) for form in _encoded(value, before)}
    return sorted((form for form in forms if len(form) >= MASKED_BYTES_MIN), key=lambda form: (-len(form), form))


def _encoded(value: bytes, before: int) -> set[bytes]:
    """Encode a value in base64 as it looks after some other bytes, without the characters that also depend on its
    neighbours.
    """
    whole = b64encode(bytes(before) + value)[(0, 2, 3)[before] : (before + len(value)) * 8 // 6]
    folded = {whole[at : at + FOLD_CHARS] for at in range(0, len(whole), FOLD_CHARS)} if before == 0 else set()
    return {form for one in {whole, *folded} for form in (one, one.translate(_URL))}


_URL = bytes.maketrans(b"+/", b"-_")


class Masker:
    """Masks secret values in the streams of one task.

    The end of a piece that may be the beginning of a value is held back until the next piece or the end of the stream.

    Args:
        values: The secret values.
        output: Receives the number of a stream and the masked output.
    """

    def __init__(self, values: Iterable[bytes], output: Callable[[int, bytes], None]) -> None:
        self._forms = forms_of(values)
        self._output = output
        self._held: dict[int, bytes] = {}

    def take(self, stream: int, data: bytes) -> None:
        """Mask the next piece of a stream."""
        self._pass(stream, *self._mask(self._held.get(stream, b"") + data, last=False))

    def flush(self) -> None:
        """Pass on the output that is still held back, at the end of the streams."""
        for stream, held in list(self._held.items()):
            self._pass(stream, *self._mask(held, last=True))

    def _pass(self, stream: int, seen: bytes, held: bytes) -> None:
        self._held[stream] = held
        if seen:
            self._output(stream, seen)

    def _mask(self, data: bytes, *, last: bool) -> tuple[bytes, bytes]:
        """Mask all complete values.

        Returns:
            The masked output, and the bytes to hold back.
        """
        seen = bytearray()
        at = 0
        places = {form: found for form in self._forms if (found := data.find(form)) >= 0}
        while True:
            end = len(data) if last else self._beginning(data, at)
            start, form = min(
                ((place, form) for form, place in places.items()),
                default=(end, b""),
                key=lambda one: (one[0], -len(one[1])),
            )
            if start >= end:
                return bytes(seen + data[at:end]), data[end:]
            seen += data[at:start] + MASK
            at = start + len(form)
            for old in [form for form, place in places.items() if place < at]:
                place = data.find(old, at)
                if place < 0:
                    del places[old]
                else:
                    places[old] = place

    def _beginning(self, data: bytes, at: int) -> int:
        """Return the offset at which the end of some data may be the beginning of a value; its length if
        there is none.
        """
        end = len(data)
        for form in self._forms:
            place = data.find(form[:1], max(at, len(data) - len(form) + 1), end)
            while place >= 0:
                if form.startswith(data[place:]):
                    end = place
                    break
                place = data.find(form[:1], place + 1, end)
        return end
