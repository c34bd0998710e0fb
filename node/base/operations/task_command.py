"""The variables that ``run --split`` puts before a command, and how lists show a command without them."""

from __future__ import annotations

import re
import shlex
from collections.abc import Sequence

PARTS_MAX = 256
"""Parts of ``run --parts``; more are a usage error. Each is a task that both machines keep on record."""


def shard_prefix(index: int, count: int) -> list[str]:
    """Return the words that tell a command which part of a split run it is."""
    return ["env", f"HIVEMESH_SHARD={index}/{count}", f"HIVEMESH_SHARD_INDEX={index}", f"HIVEMESH_SHARD_COUNT={count}"]


def read_shard(argv: Sequence[str]) -> tuple[int, int, list[str]] | None:
    """Return the number of a part, the count of parts and the command that was typed; None if the run is not split."""
    words = list(argv)
    found = re.fullmatch(r"HIVEMESH_SHARD=(\d{1,4})/(\d{1,4})", words[1]) if len(words) > 4 else None
    if found and words[:4] == shard_prefix(int(found[1]), int(found[2])):
        return int(found[1]), int(found[2]), words[4:]
    return None


def split_shard(argv: Sequence[str]) -> tuple[str, list[str]]:
    """Return a label such as ``(1/2) ``, which is empty unless the run was split, and the command that was typed."""
    if (shard := read_shard(argv)) is None:
        return "", list(argv)
    index, count, words = shard
    return f"({index}/{count}) ", words


def command_title(argv: Sequence[str]) -> str:
    """Return a command as a title, in which ``sh -c`` is left out."""
    label, words = split_shard(argv)
    return label + (words[2] if len(words) == 3 and words[:2] == ["sh", "-c"] else shlex.join(words))


def why_moved(reason: str) -> str:
    """Say why a task left a machine, given the ``reason`` of its attempt there."""
    words = {
        "withdrawn": "it was waiting",
        "expelled": "removed",
        "unreachable": "not reachable",
        "not_found": "it lacks the program",
        "no_installer": "it lacks the tool that installs the dependencies",
    }
    return words.get(reason, f"refused: {reason.replace('_', ' ')}")
