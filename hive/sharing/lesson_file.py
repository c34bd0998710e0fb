"""The JSON file of ``lesson export`` and ``lesson import``."""

from __future__ import annotations

import json
import unicodedata
from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from hive.sharing.imported import IMPORTED_MAX
from hive.sharing.selection import has_secret
from hive.unit import (
    DEFAULT_CLASSES,
    LESSON,
    NOTE,
    NOTE_TOOL,
    PERMISSION,
    PERSONAL,
    Unit,
    decode_unit_untrusted,
    short_id_of,
    text_pattern,
)
from mesh.base.clock import rfc3339
from mesh.base.codec import Malformed, encode
from mesh.base.errors import Usage

FILE_BYTES_MAX = 8 * 1024 * 1024
"""Size of a file of lessons; a larger one is neither written nor read."""
FORMAT = "hivemesh-lessons"
VERSION = 1
_HINT = "such a file is made by: hivemesh lesson export FILE"
_TYPE_NAMES = {str: "a text", int: "a whole number", bool: "true or false", list: "a list"}


@dataclass(frozen=True, slots=True)
class LessonFile:
    """The valid units of a file by topic key, and the reason for each other entry by its number, from 1."""

    units: dict[bytes, Unit] = field(default_factory=dict)
    rejected: dict[int, str] = field(default_factory=dict)


def unit_json(unit: Unit) -> dict[str, Any]:
    """Describe every field of a unit that other people can get."""
    return {
        "lesson": short_id_of(unit.topic.key),
        "scope": unit.scope,
        "category": unit.category,
        "class": unit.class_,
        "tool": unit.tool,
        "pattern": unit.pattern,
        "stance": unit.stance,
        "positive": unit.positive,
        "negative": unit.negative,
        "broke": unit.broke,
        "by_hand": unit.by_hand,
        "last_observed": rfc3339(unit.last_observed_ms),
        "text": unit.text,
        "files": list(unit.files),
    }


def file_json(units: Iterable[Unit]) -> dict[str, Any]:
    """Make the content of a file of as many of the first units as can be imported. It names no person and
    no machine.
    """
    rows: list[dict[str, Any]] = []
    room = FILE_BYTES_MAX - 100
    for row in map(unit_json, units):
        room -= len(json.dumps([[row]], indent=2))
        if room < 0 or len(rows) == IMPORTED_MAX:
            break
        rows.append(row)
    return {"format": FORMAT, "version": VERSION, "lessons": rows}


def parse_file_untrusted(data: bytes, now_ms: int) -> LessonFile:
    """Read a file in UTF-8, UTF-16 or UTF-32. Times after ``now_ms`` are set to it.

    Raises:
        Usage: It is too large, or no file of lessons.
    """
    found = LessonFile()
    for number, row in enumerate(_rows(data), 1):
        try:
            unit = _unit(row, now_ms)
            if found.units.setdefault(unit.topic.key, unit) is not unit:
                raise Malformed("an earlier entry is the same lesson")
        except Malformed as fault:
            found.rejected[number] = fault.message.removeprefix("Unit").lstrip(".: ")
    return found


def _rows(data: bytes) -> list[object]:
    if len(data) > FILE_BYTES_MAX:
        raise Usage(f"the file is larger than {FILE_BYTES_MAX >> 20} MiB")
    if not data.strip():
        raise Usage("the file is empty", hint=_HINT)
    if data.count(b"{") + data.count(b"[") > 20 * IMPORTED_MAX:
        raise Usage("the file has too many lists and objects", hint=_HINT)
    try:
        content = json.loads(data)
    except UnicodeDecodeError:
        raise Usage("the file is neither UTF-8 nor UTF-16 text", hint="save it as UTF-8") from None
    except json.JSONDecodeError as fault:
        raise Usage(
            f"the file is not JSON: line {fault.lineno}, column {fault.colno}: {fault.msg}", hint=_HINT
        ) from None
    except (ValueError, RecursionError):
        raise Usage("the file is nested too deeply, or has a number that is too long", hint=_HINT) from None
    if (
        not isinstance(content, dict)
        or content.get("format") != FORMAT
        or not isinstance(rows := content.get("lessons"), list)
    ):
        raise Usage(f'the file lacks "format": "{FORMAT}", or the list "lessons"', hint=_HINT)
    if content.get("version") != VERSION:
        raise Usage(
            f'the "version" of the file is not the number {VERSION}',
            hint="a file of a newer hivemesh needs an update here",
        )
    if len(rows) > IMPORTED_MAX:
        raise Usage(f"the file has more than {IMPORTED_MAX} lessons")
    return rows


def _field(row: dict[str, object], name: str, kind: type, default: object = None) -> Any:
    value = default if row.get(name) is None else row[name]
    if isinstance(value, float) and value.is_integer():
        value = int(value)
    if type(value) is not kind:
        raise Malformed(f"{name}: missing" if value is None else f"{name}: not {_TYPE_NAMES[kind]}")
    return _text(value, name) if kind is str else value


def _text(value: object, name: str) -> str:
    if not isinstance(value, str) or len(value) > 4096 or value.encode(errors="replace").decode() != value:
        raise Malformed(f"{name}: not a text, too long, or not valid Unicode")
    return unicodedata.normalize("NFC", value).strip()


def _time_ms(text: str) -> int:
    try:
        time = datetime.fromisoformat(text)
        return round(time.replace(tzinfo=time.tzinfo or UTC).timestamp() * 1000)
    except (ValueError, OverflowError):
        raise Malformed("last_observed: not a time such as 2026-01-31T12:00:00Z") from None


def _unit(row: object, now_ms: int) -> Unit:
    if not isinstance(row, dict):
        raise Malformed("it is not an object")
    category, text = _field(row, "category", str).lower(), " ".join(_field(row, "text", str, "").split())
    if category == LESSON and not text:
        raise Malformed("text: missing")
    stated = Unit(
        scope=_field(row, "scope", str),
        category=category,
        tool=_field(row, "tool", str, None if category == PERMISSION else NOTE_TOOL),
        pattern=text_pattern(text) if category == LESSON else _field(row, "pattern", str),
        stance=_field(row, "stance", str, None if category == PERMISSION else NOTE).lower(),
        positive=_field(row, "positive", int, 0),
        negative=_field(row, "negative", int, 0),
        last_observed_ms=min(_time_ms(_field(row, "last_observed", str)), now_ms),
        text=text,
        by_hand=_field(row, "by_hand", bool, False),
        class_=_field(row, "class", str, DEFAULT_CLASSES.get(category, "unknown")).lower(),
        files=tuple(_text(path, "files") for path in _field(row, "files", list, [])),
        broke=_field(row, "broke", int, 0),
    )
    unit = decode_unit_untrusted(encode(stated), now_ms)
    if unit.class_ == PERSONAL:
        raise Malformed("its class is personal")
    if has_secret(unit):
        raise Malformed("it contains a secret")
    return unit
