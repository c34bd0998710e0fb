"""Parser for the TOML files of other programs, which may use TOML 1.1."""

from __future__ import annotations

import sys
import tomllib
from typing import Any

DOTS_MAX = 256
"""Dots in one line up to which tomllib is tried: its time and memory grow with the square of a key's parts."""
CALLS_MAX = 6_000_000
"""Function calls and returns that tomlkit may take for one file, enough for about 100 KiB of usual settings."""


class _TooSlow(BaseException):
    """The parser has used up its calls. It is no ``Exception``, because tomlkit catches those."""


def parse_toml_untrusted(text: str) -> dict[str, Any]:
    """Parse TOML 1.1 into plain values; raises ValueError if it is invalid, or would take too long."""
    text = text.removeprefix("\ufeff").replace("\r\n", "\n")
    if all(line.count(".") <= DOTS_MAX for line in text.split("\n")):
        try:
            return tomllib.loads(text)  # It is ten times as fast, but knows only TOML 1.0 before Python 3.15.
        except (ValueError, RecursionError):
            pass
    return _parse_with_tomlkit(text)


def _parse_with_tomlkit(text: str) -> dict[str, Any]:
    """Parse within a budget of calls. A limit on the size would not do: a few kilobytes of keys can take minutes."""
    import tomlkit  # slow to import

    calls = 0

    def count(*_: object) -> None:
        nonlocal calls
        calls += 1
        if calls > CALLS_MAX:
            raise _TooSlow

    profiler = sys.getprofile()
    sys.setprofile(count)  # It affects only this thread.
    try:
        return tomlkit.parse(text).unwrap()
    except (_TooSlow, RecursionError):
        raise ValueError("it is too large or too deeply nested") from None
    except (ValueError, tomlkit.exceptions.TOMLKitError) as error:
        # It can quote a key of any length, and ends with the place.
        raise ValueError(" ".join(str(error).split())[-200:]) from None
    finally:
        sys.setprofile(profiler)
