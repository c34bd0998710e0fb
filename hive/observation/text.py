"""Preparation of transcript text for learning: removes recalled lessons, colours, and secrets that are written in
pieces.
"""

from __future__ import annotations

import functools
import re

from hive.redaction.redact import contains_secret, redact, strip_hidden

SPLIT_TRIES_MAX = 64
"""Runs of random-looking words in one text that are tested for a split secret; further ones count as secrets."""

_BEGIN, _END = "<hivemesh-lessons", "</hivemesh-lessons>"
_COLOUR = re.compile(r"\x1b\[[0-9;?]{0,32}[A-Za-z]")
_GAP = r"""(?>\\[nr]|[\s"'`\\+,]){1,16}+"""
_RANDOM = r"(?=[\w/-]{0,12}(?:[A-Za-z][0-9]|[0-9][A-Za-z]|[a-z][A-Z]|[A-Z]{4}|[0-9]{4}))\w[\w/-]{2,}+(?![=.:]\S)"
_PIECES = re.compile(rf"(?<![\w/-])[\w/-]++(?>{_GAP}{_RANDOM})++")
_GAPS = re.compile(f"({_GAP})")


def without_recalled(text: str) -> str:
    """Remove the blocks of lessons that the hive put into a prompt, also one whose start or end is cut off."""
    if _BEGIN[1:] not in text:
        return text
    *closed, last = text.split(_END)
    return "\n".join([*(part.partition(_BEGIN)[0] for part in closed if _BEGIN in part), last.partition(_BEGIN)[0]])


def uncoloured(text: str) -> str:
    """Remove terminal colours and hidden characters."""
    return strip_hidden(_COLOUR.sub("", text))


def without_split_secrets(text: str) -> str:
    """Replace secrets that line breaks, blanks or quotes have split, of which redaction would find at most the first
    piece.
    """
    tries = 0

    def replaced(run: re.Match[str]) -> str:
        nonlocal tries
        parts = _GAPS.split(run[0])
        for start in range(0, len(parts) - 1, 2):
            if len(joined := "".join(parts[start::2])) < 20:
                break
            tries += 1
            # Without the second test, an ordinary word in front of a whole secret would go with it.
            if tries > SPLIT_TRIES_MAX or (
                contains_secret(joined) and not contains_secret("".join(parts[start + 2 :: 2]))
            ):
                return "".join([*parts[:start], "<secret>"])
        return run[0]

    return _PIECES.sub(replaced, text)


@functools.lru_cache(512)
def scrubbed(text: str) -> str:
    """Remove colours, personal data, and whole and split secrets."""
    return redact(without_split_secrets(uncoloured(text)))
