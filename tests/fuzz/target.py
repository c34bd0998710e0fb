"""Fuzz targets and the function that tries one; their table is in ``tests.fuzz.table``.

A target is a function whose name ends in ``_untrusted``. It takes anything: it may return, or raise one of our families
for what comes from outside; any other error would end the node. What a target takes is made of bytes here, whatever its
real arguments are, so that one corpus of files and one way of changing bytes serve all of them.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

from hypothesis.strategies import SearchStrategy

from mesh.base.errors import PeerFault, Refused, Usage
from node.jobs.plan.errors import PlanError

CORPUS = Path(__file__).with_name("corpus")
EVERYBODY = "any"
"""The folder of inputs that are tried at every target."""
OPEN = ExitStack()
"""What targets opened on first use; closed by ``tests/fuzz/conftest.py``."""


@dataclass(frozen=True)
class Target:
    """One way in.

    Attributes:
        take: Hands bytes to the function; asserts what must hold of what it returns.
        sound: Bytes that get in.
        through: Further ``_untrusted`` functions that the sound bytes go through on the way.
        near: Makes bytes that are nearly sound in more ways than a changed byte is, where somebody wrote that down.
        rounds: How many changed inputs an ordinary run tries; fewer for what is slow.
        refuses: Part of why even the sound bytes are refused in the end, where they are.
    """

    take: Callable[[bytes], object]
    sound: tuple[bytes, ...]
    through: tuple[str, ...] = ()
    near: SearchStrategy[bytes] | None = None
    rounds: int = 60
    refuses: str = ""
    seeds: list[bytes] = field(default_factory=list)


def refused(take: Callable[[bytes], object], data: bytes) -> str:
    """What a target said; nothing where it let the bytes in. Any other error goes on up and fails the test."""
    try:
        take(data)
    except (PeerFault, Refused, Usage) as refusal:
        # A plan is refused with a list of problems, and people get one line for each.
        return max(refusal.problems, key=len) if isinstance(refusal, PlanError) else refusal.message
    except Exception as error:
        error.add_note(f"the input, to be kept in {CORPUS}: bytes.fromhex({data.hex()!r})")
        raise
    return ""


def try_target(target: Target, data: bytes) -> None:
    """Try one input; a refusal is one short line for a person."""
    refusal = refused(target.take, data)
    assert "\n" not in refusal, data.hex()
    assert len(refusal) < 400, data.hex()


def corpus_of(name: str) -> dict[str, bytes]:
    """The files kept for a target, by name."""
    return {path.name: path.read_bytes() for path in sorted((CORPUS / name).glob("*"))}


ENDS = [0, 0x17, 0x18, 0x1B, 0x1F, 0x3B, 0x5B, 0x7B, 0x80, 0x9B, 0x9F, 0xA0, 0xC1, 0xF4, 0xF6, 0xF9, 0xFB, 0xFF]


def mutate(seeds: list[bytes], chance: random.Random) -> bytes:
    """Change bytes as a fuzzer does: flips, cuts, copies, insertions, numbers at their ends, halves of two inputs."""
    data = bytearray(chance.choice(seeds))
    for _ in range(chance.choice([1, 1, 1, 2, 5])):
        at = chance.randrange(len(data) + 1)
        action = chance.randrange(7)
        if action == 0 and data:
            data[at % len(data)] ^= 1 << chance.randrange(8)
        elif action == 1:
            del data[at : at + chance.choice([1, 2, 8, 64])]
        elif action == 2:
            data[at:at] = chance.randbytes(chance.choice([1, 2, 8, 64]))
        elif action == 3:
            data[at:at] = data[at : at + chance.choice([1, 8, 64])]
        elif action == 4 and data:
            data[at % len(data)] = chance.choice(ENDS)
        elif action == 5:
            other = chance.choice(seeds)
            data[at:] = other[chance.randrange(len(other) + 1) :]
        else:
            del data[at:]
    return bytes(data)


def changed(target: Target, first: int, count: int) -> Iterator[bytes]:
    """Inputs made from a target's seeds, the same ones for the same numbers; one in five is made of nothing
    but chance.
    """
    for number in range(first, first + count):
        chance = random.Random(number)
        yield chance.randbytes(chance.randrange(300)) if number % 5 == 0 else mutate(target.seeds, chance)


def chunks_of(data: bytes) -> list[bytes]:
    """Cut bytes into a list: two bytes of length before each piece; the last may be short."""
    found = []
    while data:
        size = int.from_bytes(data[:2], "big")
        found.append(data[2 : 2 + size])
        data = data[2 + size :]
    return found


def chunked(pieces: list[bytes]) -> bytes:
    """Join a list so that :func:`chunks_of` cuts it."""
    return b"".join(len(piece).to_bytes(2, "big") + piece for piece in pieces)
