"""Versions 0.1.0 and 0.2.0 had other names for many commands."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from node.base.command_names import released_spelling

_COMMANDS = {
    ("fleet", "hold"): ("hold", "on"),
    ("fleet", "release"): ("hold", "off"),
    ("session", "pause"): ("hold", "on", "--session"),
    ("session", "resume"): ("hold", "off", "--session"),
    ("rule", "test"): ("gate", "ask"),
}
_OPTIONS = {
    "claim": {"--expires": "--for", "--reason": "--why"},
    "events": {"--limit": "--last"},
    "fleet": {"--machine": "--node", "--state": "--status"},
    "invite": {"--expires": "--ttl"},
    "query": {"--machine": "--node"},
    "send": {"--expires": "--ttl"},
}


def words_for(program: str, words: Sequence[str]) -> list[str]:
    """Return a command line as the version that is now installed at a path knows it."""
    if not any(Path(program).parent.glob("../lib/*/site-packages/hivemesh-0.[12].0.dist-info")):
        return list(words)
    start = next((at for at, word in enumerate(words) if not word.startswith("-")), None)
    if start is None:
        return list(words)
    line = list(words[start:])
    if tuple(line[:2]) in _COMMANDS:
        line[:2] = _COMMANDS[line[0], line[1]]
    line = released_spelling(line)
    options = _OPTIONS.get(line[0], {})
    return [*words[:start], *(options.get(word, word) for word in line)]
