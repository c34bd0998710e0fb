"""Finds the values of withheld files in a build, since bundlers copy those of ``.env`` into their output."""

from __future__ import annotations

import os
import stat
from collections.abc import Mapping

from mesh.base.secret_scan.find import Confidence, find_secrets
from node.base.system.files import read_plain
from node.tasks.requester.ignored_secrets import SETTINGS_BYTES_MAX, is_log
from node.tasks.requester.withheld_copies import read_once

VALUES_MAX = 500
"""Values that are searched for; with more, any build may contain one."""
_VALUE_BYTES_MIN = 6


def values_of(top: str, withheld: Mapping[str, os.stat_result]) -> dict[bytes, str] | None:
    """Return the secret values of some files, each with its file; None if there are too many. It blocks."""
    values: dict[bytes, str] = {}
    for path, state in sorted(withheld.items()):
        # Another large file holds data, which no bundler takes for settings.
        if (state.st_size <= SETTINGS_BYTES_MAX or ".env" in path) and not is_log(path):
            for value in read_once(_read_values, f"{top}/{path}", state):
                values.setdefault(value, path)
        if len(values) > VALUES_MAX:
            return None
    return values


def _read_values(place: str, size_bytes: int) -> list[bytes]:
    content = read_plain(place, size_bytes) or b""
    if b"\0" in content:
        return []
    secrets = find_secrets(content.decode("latin-1"), Confidence.POSSIBLE, is_settings=True)
    # A URL's password is also found by itself, and a user's name alone, such as postgres, is in many builds.
    values = [content[slice(*secret.value)] for secret in secrets if secret.kind != "login"]
    return [value for value in values if len(value) >= _VALUE_BYTES_MIN]


def find_values(top: str, files: Mapping[str, os.stat_result], values: frozenset[bytes]) -> set[bytes]:
    """Return those of some values that occur in some files. It blocks."""
    found: set[bytes] = set()
    for path, state in files.items():
        if values and stat.S_ISREG(state.st_mode):
            found.update(read_once(_search, f"{top}/{path}", state, values))
    return found


def _search(place: str, size_bytes: int, values: frozenset[bytes]) -> list[bytes]:
    content = read_plain(place, size_bytes) or b""
    return [value for value in values if value in content]
