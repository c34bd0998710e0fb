"""Receipts of the plugins that ``init`` installed, from which they are upgraded and removed.

They are in the node's home, so they also show that a plugin should exist after somebody deleted it.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterable
from dataclasses import asdict, dataclass, field
from pathlib import Path

from node.base.agents.registry import names_with
from node.base.home.paths import Home
from node.base.system.files import read_plain

FILE_BYTES_MAX = 1 << 20
"""Bytes of the receipts' file; a larger one counts as damaged."""


@dataclass(frozen=True, slots=True)
class Receipt:
    """Record of the plugin in one folder of an agent.

    Attributes:
        since_ms: Time of the first installation; 0 if there was none.
        files: Files that were written, relative to the folder.
        created: Absolute paths of the folders, and of Codex's settings, that did not exist before.
        config_digest: Digest of Codex's settings before the installation.
        digests: Digests of the files as they were written, by name. Versions before 0.5.0 stored none.
    """

    agent: str
    folder: str
    since_ms: int = 0
    version: str = ""
    files: list[str] = field(default_factory=list)
    created: list[str] = field(default_factory=list)
    config_digest: str = ""
    digests: dict[str, str] = field(default_factory=dict)


def receipts_file(home: Home) -> Path:
    """Return the file of a home's receipts."""
    return Path(home.data_dir, "plugins.json")


def encode_receipts(receipts: Iterable[Receipt]) -> bytes:
    """Return the content of that file."""
    return json.dumps([asdict(receipt) for receipt in receipts], indent=1).encode()


def parse_receipts_untrusted(data: bytes) -> list[Receipt]:
    """Parse that file; a damaged one has no receipts, and its plugins are still found through the settings."""
    empty = asdict(Receipt("", ""))
    try:
        stored = [{"digests": {}, **row} for row in json.loads(data)]
        rows = [{name: row[name] for name in empty} for row in stored]
    except (ValueError, TypeError, KeyError, RecursionError):
        return []
    typed = [Receipt(**row) for row in rows if all(type(row[name]) is type(value) for name, value in empty.items())]
    return [
        one
        for one in typed
        if one.agent in names_with("plugin")
        and os.path.isabs(one.folder)
        and all(map(_is_path, (one.folder, *one.files, *one.created, *one.digests)))
    ]


def _is_path(path: object) -> bool:
    return isinstance(path, str) and "\0" not in path and ".." not in path.split("/")


def read_receipts(home: Home) -> list[Receipt]:
    """Read the receipts of a home."""
    return parse_receipts_untrusted(read_plain(receipts_file(home), FILE_BYTES_MAX) or b"[]")


def installed_agents(home: Home) -> list[str]:
    """List the agents for which ``init`` installed the plugin."""
    return sorted({receipt.agent for receipt in read_receipts(home)})


def installed_since_ms(home: Home) -> dict[str, int]:
    """Return the time of the first installation for each agent that should have the plugin."""
    found: dict[str, int] = {}
    for receipt in read_receipts(home):
        found[receipt.agent] = min(receipt.since_ms, found.get(receipt.agent, receipt.since_ms))
    return found
