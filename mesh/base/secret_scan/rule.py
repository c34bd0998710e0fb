"""A rule that recognises secrets, and the tests of values that several rules share."""

from __future__ import annotations

import functools
import math
import re
from collections import Counter
from collections.abc import Callable
from typing import NamedTuple


class Rule(NamedTuple):
    """A regular expression whose last group is the secret; without groups, the whole match is.

    Attributes:
        words: In lower case, with commas between them. Each match contains one, unless there are none. A search for
            plain words is many times quicker than the expression, and most texts have none of them.
        expression: It is compiled when first needed, which spares the hook most of them.
        is_secret: The test of a match.
    """

    words: str
    expression: str
    is_secret: Callable[[re.Match[str]], object] = bool


compiled = functools.cache(re.compile)


def entropy_bits(value: str) -> float:
    """Return the entropy of a value per character."""
    size = len(value)
    return -sum(n / size * math.log2(n / size) for n in Counter(value).values())


def is_mixed(value: str) -> bool:
    """Return whether a value has both letters and digits."""
    return bool(re.search(r"[0-9]", value)) and bool(re.search(r"[A-Za-z]", value))
