"""Converts claudectl's learned preferences, hive units and prices, without I/O."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from hive.knowledge.by_hand import Statement
from hive.unit import CLASSES, NOT_TYPED
from mesh.base.errors import Usage
from mesh.base.text import as_utf8
from node.base.agents.config import table
from node.base.agents.pricing import PRICES, parse_prices_untrusted

FILE_BYTES_MAX = 8 << 20
"""Bytes of a file of lessons; a longer one is skipped."""
UNITS_MAX = 2_000
"""Entries of such a file; one with more is skipped."""
_VERDICTS = {"approve": "approve", "auto_execute": "approve", "deny": "deny"}
_TEXTS = {"insight": "suggestion", "promoted_rule": "rule"}
_OTHERS = {
    **dict.fromkeys(
        ("skill", "command", "hook_config"), "skills, commands and hooks that you installed stay in ~/.claude"
    ),
    **dict.fromkeys(
        ("tool_accuracy", "temporal", "approach_outcome", "approach_cluster"),
        "statistics are counted anew from your sessions",
    ),
}
_LABELS = {
    "cost_below": "cost<${value}",
    "cost_above": "cost>${value}",
    "context_above": "ctx>{value}%",
    "hour_range": "{start}:00-{end}:00",
    "no_errors": "no errors",
    "has_errors": "errors",
    "no_file_conflict": "no conflict",
    "has_file_conflict": "conflict",
}
"""Conditions of a preference, written as those of a unit are."""
_PAIRS = {
    r"cost<\$(\d{1,7}(?:\.\d{1,6})?)": r"cost_usd_below=\1",
    r"cost>\$(\d{1,7}(?:\.\d{1,6})?)": r"cost_usd=\1",
    r"ctx>(\d{1,3})%": r"context_pct=\1",
    r"(\d{1,2}):00-(\d{1,2}):00": r"hours=\1-\2",
    "no errors": "recent_errors_below=1",
    "errors": "recent_errors=1",
    "no conflict": "conflict=no",
    "conflict": "conflict=yes",
}
_PRICE_KEYS = ("input_per_m", "output_per_m", "cache_read_per_m", "cache_write_per_m", "cache_write_per_m")


class OldLesson(NamedTuple):
    """A preference or unit.

    Attributes:
        statement: None if it has no counterpart; ``note`` then says why.
        peer: The instance that made it; empty for a preference.
        conditions: Pairs of a rule under which alone it holds.
    """

    origin: str
    statement: Statement | None = None
    note: str = ""
    peer: str = ""
    conditions: tuple[str, ...] = ()


def lessons_untrusted(data: bytes, project: str = "") -> list[OldLesson]:
    """Read ``preferences.json``, ``knowledge.jsonl`` or the list of ``lesson export``; ``project`` is that of the
    preferences.

    Raises:
        Usage: It is too long, or has no entry that is JSON.
    """
    if len(data) > FILE_BYTES_MAX:
        raise Usage(f"it is longer than {FILE_BYTES_MAX} bytes")
    data = as_utf8(data)
    whole = _json(data)
    if isinstance(whole, dict) and isinstance(patterns := whole.get("patterns"), list):
        scope = {"type": "project", "value": project} if project else {}
        named = enumerate(patterns[: UNITS_MAX + 1], 1)
        whole = [
            {
                "id": f"{project[:24]} preference {number}".strip(),
                "scope": scope,
                "content": {**table(one), "type": "pattern"},
            }
            for number, one in named
        ]
    units = (
        whole
        if isinstance(whole, list)
        else [_json(line) for line in re.split(rb"[\r\n]+", data.strip(), maxsplit=UNITS_MAX) if line.strip()]
    )
    if len(units) > UNITS_MAX:
        raise Usage(f"it has more than {UNITS_MAX} entries")
    if units and not any(isinstance(unit, dict) for unit in units):
        raise Usage("it is not a file of claudectl's lessons")
    return [_lesson(number, table(unit)) for number, unit in enumerate(units, 1)]


def _json(data: bytes) -> object:
    try:
        return json.loads(data.decode("utf-8-sig"))
    except (ValueError, RecursionError):
        return None


def _text(table: Mapping[str, Any], key: str) -> str:
    return value[:4096].encode(errors="replace").decode() if isinstance(value := table.get(key), str) else ""


def _lesson(number: int, unit: Mapping[str, Any]) -> OldLesson:
    content, scope = table(unit.get("content")), table(unit.get("scope"))
    kind, peer, class_ = _text(content, "type"), _text(unit, "source_peer")[:60], _text(unit, "category")
    project, language = (_text(scope, "value") if scope.get("type") == name else "" for name in ("project", "language"))
    origin = _text(unit, "id")[:40] or f"entry {number}"
    if not content:
        return OldLesson(origin, note="it is not valid JSON, or has no content")
    if not (project or language) and unit.get("scope") not in (None, {}, {"type": "universal"}):
        return OldLesson(origin, note="its scope is not universal, a project or a language")
    if kind in _TEXTS:
        text = _text(content, _TEXTS[kind]) or _text(content, "summary")
        return OldLesson(
            origin,
            Statement(
                text, subject=NOT_TYPED, project=project, language=language, class_=class_ if class_ in CLASSES else ""
            ),
            peer=peer,
        )
    verdict, subject = _VERDICTS.get(_text(content, "preferred_action")), _text(content, "command_pattern")
    if kind != "pattern" or verdict is None:
        return OldLesson(origin, note=_OTHERS.get(kind, "it is neither a verdict nor a text"))
    stated = content.get("conditions") or []
    conditions = tuple(map(_pair, stated)) if isinstance(stated, list) and len(stated) <= len(_PAIRS) else ("",)
    # There it is the last call that failed, here one of the last ten, which would allow more.
    if "" in conditions or (verdict == "approve" and _PAIRS["errors"] in conditions):
        return OldLesson(
            origin, note="no rule can state its condition; the gate learns conditions from your next answers"
        )
    if subject in ("", "*"):
        return OldLesson(origin, note="it covers a whole tool; for that, write a rule with tool=")
    return OldLesson(
        origin,
        Statement(
            "", verdict, _text(content, "tool"), subject, project, language, class_=class_ if class_ in CLASSES else ""
        ),
        "",
        peer,
        conditions,
    )


def _pair(condition: object) -> str:
    """Write a condition as a pair of a rule; empty if there is none for it."""
    if isinstance(condition, dict):
        numbers = {
            name: f"{value:.6f}".rstrip("0").rstrip(".")
            for name, value in condition.items()
            if type(value) in (int, float) and abs(value) < 1e12
        }
        with suppress(KeyError):
            condition = _LABELS[_text(condition, "type")].format_map(numbers)
    return next(
        (
            found.expand(pair)
            for label, pair in _PAIRS.items()
            if isinstance(condition, str) and (found := re.fullmatch(label, condition, re.ASCII))
        ),
        "",
    )


def project_names(log: bytes) -> dict[str, str]:
    """Find the projects in the log of decisions by the names of their files of preferences, which have ``_`` for a dot;
    unclear ones are left out.
    """
    names: dict[str, set[str]] = {}
    for name in {found.decode().lower() for found in re.findall(rb'"project": ?"([\w. -]{1,64})"', log)}:
        names.setdefault(re.sub("[. ]", "_", name), set()).add(name)
    return {stem: min(found) for stem, found in names.items() if len(found) == 1}


def price_lines(keys: Mapping[str, object]) -> Iterator[tuple[str, list[str]]]:
    """Yield each ``[models.NAME]`` with its lines of ``prices.txt``; a short name such as ``opus`` has one for each
    model that it stood for.

    Raises:
        Usage: A price is no number that the file takes.
    """
    names = list(
        dict.fromkeys(key.removeprefix("models.").rpartition(".")[0] for key in keys if key.startswith("models."))
    )
    for name in names:
        values = [keys.get(f"models.{name}.{key}") for key in (*_PRICE_KEYS, "context_max")]
        words = [
            f"{value:.6f}".rstrip("0").rstrip(".")
            if isinstance(value, (int, float)) and abs(value) < 1e12
            else "-"
            if value is None
            else "?"
            for value in values
        ]
        models = [model for model in PRICES.models if _short(model) == name.lower() and model not in names] or [name]
        lines = [" ".join([model, *words[:5], *(words[5:] if values[5] else ())]) for model in models]
        if name.split() != [name] or "#" in name or parse_prices_untrusted("\n".join(lines).encode(), PRICES)[1]:
            raise Usage(
                f"models.{name[:40]} has an invalid name or number",
                hint="prices are dollars for a million tokens, without quotes",
            )
        yield name, lines


def _short(model: str) -> str:
    """Shorten a name as claudectl does before it looks for a price."""
    family = next((family for family in ("opus", "sonnet", "haiku") if family in model), model)
    return f"{family}-4.6" if family in ("opus", "sonnet") and "4-6" in model else family
