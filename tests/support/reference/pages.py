"""The parts of docs/reference that are made from the code.

A page has written text around its blocks. A block stands between ``<!-- generated: FUNCTION -->`` and
``<!-- end -->``. It must not depend on the machine or on the version of Python.
"""

from __future__ import annotations

import pkgutil
import re
import textwrap
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from unittest import mock

from mesh.base import known_secrets
from node.base.agents.abilities import ABILITIES, abilities_of
from node.base.agents.all_records import guarded_paths
from node.base.agents.registry import all_agents
from node.base.agents.slash_commands import COMMANDS as SLASH_COMMANDS
from node.base.config.live import LIVE_KEYS
from node.base.config.setting import Setting
from node.base.config.settings import SETTINGS, setting_of
from node.cli.commands.help.texts import children
from node.cli.tui import keys
from node.hooks.gate import danger
from node.hooks.mcp.tools import TOOLS
from node.tasks.state.run_times import RunTimes
from node.web.metrics.series import SERIES
from node.web.openapi import openapi_document
from node.web.service import Service
from tests.support.reference.reply_fields import command_replies, replies

ROOT = Path(__file__).parents[3]
REFERENCE = ROOT / "docs/reference"
_SIZES = {"TiB": 1 << 40, "GiB": 1 << 30, "GB": 10**9, "MiB": 1 << 20, "MB": 10**6, "KiB": 1 << 10}
_TIMES = {"days": 86_400, "h": 3_600, "min": 60}


def generated(name: str) -> str:
    """Return a page with its blocks as the code has them now."""
    text = (REFERENCE / name).read_text("utf-8")
    for block in BLOCKS[name]:
        before, start, rest = text.partition(f"<!-- generated: {block.__name__} -->")
        _, end, after = rest.partition("<!-- end -->")
        assert end, f"{name} lacks the block {block.__name__}"
        text = "\n\n".join([before + start, *block(), end + after])
    return text


def table(heads: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = ["| " + " | ".join(cell.replace("|", "\\|") for cell in row) + " |" for row in (heads, *rows)]
    return "\n".join([lines[0], "|---" * len(heads) + "|", *lines[1:]])


def code(words: Iterable[str], between: str = ", ") -> str:
    return between.join(f"`{word}`" for word in words)


def paragraph(*sentences: str) -> str:
    return textwrap.fill(" ".join(filter(None, sentences)), 120, break_on_hyphens=False, break_long_words=False)


def quantity(name: str, value: float) -> str:
    """Write the value of a constant or setting; its name tells whether it is a size, a time or a count."""
    words = name.rpartition(".")[2].lower().split("_")
    if value and "bytes" in words:
        return next((f"{value // one} {unit}" for unit, one in _SIZES.items() if not value % one), f"{value:,} bytes")
    for word, unit_ms in {"ms": 1, "s": 1_000, "h": 3_600_000, "d": 86_400_000}.items():
        if value and word in words:
            seconds = value * unit_ms / 1000
            whole = (f"{seconds / one:g} {unit}" for unit, one in _TIMES.items() if not seconds % one)
            return "1 day" if seconds == _TIMES["days"] else next(whole, f"{seconds:g} s")
    return f"{int(value) if value == int(value) else value:,}"


def commands() -> Iterator[str]:
    names = children("")
    yield table(("command", "sub-commands"), ((f"`{name}`", code(children(name))) for name in names if children(name)))
    yield paragraph(f"These have no sub-commands: {code(name for name in names if not children(name))}.")


def settings() -> Iterator[str]:
    for one in sorted(SETTINGS, key=lambda one: ("." in one.key, one.key)):
        if one.key.startswith("agents."):
            continue  # They are all alike, so the page explains them together.
        yield f"### {one.key}"
        applies = "" if one.key in LIVE_KEYS else "Applies at the next start."
        yield paragraph(one.about, one.details)
        facts = paragraph(_values(one), applies, "An invalid value prevents the start." * one.stops)
        if facts:
            yield facts


def _values(one: Setting) -> str:
    if one.kind == "number":
        default, low, high = (quantity(one.key, number) for number in (one.default, one.low, one.high))
        unit = f" ({default})" if " " in default and default.split()[0] != str(one.default) else ""
        return f"Default: `{one.default}`{unit}. Range: {low} to {high}."
    if one.kind == "switch":
        return f"Default: `{'on' if one.default else 'off'}`."
    default = ",".join(one.default) if isinstance(one.default, list) else one.default
    is_explained = all(re.search(rf"\b{choice}\b", one.about) for choice in one.choices)
    choices = "" if is_explained else f" Values: {code(one.choices)}."
    return (f"Default: `{default}`." if default else "") + choices


def limits() -> Iterator[str]:
    """Fill in limits.md of this folder, where braces hold a constant, a field of ``RunTimes`` or a setting."""

    def value(match: re.Match[str]) -> str:
        name = match[1]
        owner, _, field = name.rpartition(".")
        if field.isupper():
            return quantity(name, pkgutil.resolve_name(f"{owner}:{field}"))
        if owner == "RunTimes":
            return quantity(name, getattr(RunTimes(), field))
        return f"{quantity(name, setting_of(name).default)} (`{name}`)"

    yield re.sub(r"{([\w.]+)}", value, Path(__file__).with_name("limits.md").read_text("utf-8").strip())


def routes() -> Iterator[str]:
    by_scope: dict[str, list[str]] = {}
    for path, methods in openapi_document(Service(mock.MagicMock()).routes)["paths"].items():
        for method, one in methods.items():
            fields = {field["name"]: field["required"] for field in one["parameters"] if field["in"] == "query"}
            if "requestBody" in one:
                body = one["requestBody"]["content"]["application/json"]["schema"]
                fields = {name: name in body["required"] for name in body["properties"]}
            right = (code(one["security"][0]["bearer"]) or "any token") if one["security"] else "no token"
            named = code(name if required else f"{name}?" for name, required in fields.items())
            line = f"- `{method.upper()} {path}`"
            if named:
                line += f": {named}"
            by_scope.setdefault(right, []).append(line)
    for scope, lines in by_scope.items():
        yield f"With {scope}:"
        yield "\n".join(lines)


def series() -> Iterator[str]:
    for kind in dict.fromkeys(one.kind for one in SERIES.values()):
        lines = [f"- `{name}`: {code(one.labels)}" for name, one in SERIES.items() if one.kind == kind]
        yield f"{kind.capitalize()}s, with their labels:"
        yield "\n".join(line.removesuffix(": ") for line in lines)


def _key_table(rows: Iterable[tuple[str, str]]) -> str:
    return table(("keys", "what they do"), ((f"`{names}`", meaning) for names, meaning in rows))


def list_keys() -> Iterator[str]:
    yield _key_table((key.shown, key.meaning) for key in keys.KEYS)


def prefix_keys() -> Iterator[str]:
    yield _key_table((key.shown, key.meaning) for key in keys.AFTER_PREFIX)


def dangers() -> Iterator[str]:
    yield table(("id", "the call"), ((f"`{row}`", about) for row, about in danger.ROWS.items()))


def danger_patterns() -> Iterator[str]:
    rows = []
    for row in danger.ROWS:
        patterns = [pattern for by_row in danger.command_tables() for pattern in by_row.get(row, ())]
        programs = {program for pattern in patterns for program in pattern.split()[0].split("|")}
        if programs:
            rows.append((f"`{row}`", code(sorted(programs))))
    yield table(("id", "programs"), rows)


def danger_paths() -> Iterator[str]:
    rows = [
        (f"`{row}`", "changing", code(paths))
        for row, paths in danger.written_paths(guarded_paths()["settings"]).items()
    ]
    rows.append(("`read-keys`", "reading or changing", code(f"~/{path}" for path in known_secrets.HOME_PATHS)))
    settings = (*known_secrets.REGISTRY_SETTINGS, *known_secrets.TOOL_SETTINGS)
    rows.append(("`read-keys`", "the same, if it holds a login", code(f"~/{path}" for path in settings)))
    yield table(("id", "access", "paths"), rows)


def tools() -> Iterator[str]:
    rows = []
    for name, tool in TOOLS.items():
        arguments = code(argument if argument in tool.required else f"{argument}?" for argument in tool.arguments)
        rows.append((f"`{name}`", arguments, tool.effect, tool.about))
    yield table(("tool", "arguments", "effect", "description"), rows)


def slash_commands() -> Iterator[str]:
    rows = [(code([f"{name} {hint}".strip()]), about) for name, (hint, about) in SLASH_COMMANDS.items()]
    yield table(("command", "what it does"), rows)


def abilities() -> Iterator[str]:
    able = {agent: can for agent in all_agents() if any((can := abilities_of(agent)).values())}
    rows = [("is tested with", *(", ".join(agent.tested) for agent in able))]
    rows += [(about, *("yes" if can[name] else "no" for can in able.values())) for name, about in ABILITIES.items()]
    yield table(("HiveMesh", *(agent.title for agent in able)), rows)


BLOCKS: dict[str, tuple[Callable[[], Iterator[str]], ...]] = {
    "agents.md": (abilities,),
    "commands.md": (commands,),
    "dangers.md": (dangers, danger_paths, danger_patterns),
    "http.md": (routes,),
    "json.md": (replies, command_replies),
    "keys.md": (list_keys, prefix_keys),
    "limits.md": (limits,),
    "metrics.md": (series,),
    "settings.md": (settings,),
    "tools.md": (tools, slash_commands),
}
"""The blocks of each page. Each function yields paragraphs."""
