"""Regular expressions with a prefilter: a search for plain words is many times quicker, and most texts have none."""

from __future__ import annotations

import re
from collections.abc import Callable


class Prefiltered:
    """A regular expression that is only tried on texts with one of its keywords.

    Args:
        keywords: In lower case, with blanks between them. Each match must contain one, which a test proves.
        pattern: The expression.
    """

    def __init__(self, keywords: str, pattern: str) -> None:
        self.keywords, self.regex = keywords.split(), re.compile(pattern)

    def sub(self, replacement: str | Callable[[re.Match[str]], str], text: str) -> str:
        """Do as ``re.sub`` does."""
        return self.regex.sub(replacement, text) if any(map(text.lower().__contains__, self.keywords)) else text
