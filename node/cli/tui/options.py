"""Settings of the full-screen view, read without the node's table of settings, whose import would delay the first
picture.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from node.base.config.file import read_colour, read_keys
from node.cli.commands.terminal.prefix_key import Prefix, parse_prefix

DEFAULTS: Mapping[str, Any] = {
    "terminals.prefix": "",
    "terminals.agent": "shell",
    "bell.attention": True,
    "bell.done": False,
    "tui.keep_finished_s": 300,
    "tui.list_width": 0,
    "tui.accent": "",
}


@dataclass(frozen=True, slots=True)
class Options:
    """Values of the settings in DEFAULTS, in their order."""

    prefix: Prefix
    agent: str
    bell_attention: bool
    bell_done: bool
    keep_finished_s: int
    list_width: int = 0
    accent: str = ""


def read_options(
    path: Path, environ: Mapping[str, str], overrides: Mapping[str, object] | None = None, usual_prefix: str = ""
) -> Options:
    """Read the settings; a value of the wrong type keeps its default, which for the prefix can be another one.

    Raises:
        Usage: The file is no valid TOML, or the prefix is no usable key.
        Damaged: The file cannot be read.
    """
    stated = {**read_keys(path), **(overrides or {})}
    prefix, *others, accent = (
        stated[key] if type(stated.get(key)) is type(default) else default for key, default in DEFAULTS.items()
    )
    values: list[Any] = [parse_prefix(str(prefix) or usual_prefix, environ), *others, read_colour(accent) or ""]
    return Options(*values)
