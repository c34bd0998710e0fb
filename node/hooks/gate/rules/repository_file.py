"""Parser of a repository's rule files. Anybody may have written them, so only lines that add caution count."""

from __future__ import annotations

import re
import tomllib
from typing import Any

from mesh.base.printable import escaped
from mesh.base.text import NotText, decode, text_of
from node.base.config.gate_rules import (
    LINE_CHARS_MAX,
    LINES_MAX,
    InvalidRule,
    format_rule,
    masked,
    parse_rule_untrusted,
    pattern_from_substring,
)
from node.hooks.gate.rules.claudectl_file import parse_lines_untrusted, split_list

NOTES_MAX = 50
"""Ignored lines, and broken ones, that are listed for one file; further ones are left out."""
_ONLY_CAUTION = "only deny, ask, and limit with then=ask or then=pause count in a repository"
_IGNORED = {**dict.fromkeys(("allow", "waive", "when"), _ONLY_CAUTION), "require": "this version has no require lines"}

Parsed = dict[str, list[dict[str, Any]]]


def parse_file_untrusted(name: str, data: bytes) -> Parsed:
    """Parse ``.hivemesh/rules`` or claudectl's ``policy.toml``.

    Returns:
        The compiled ``rules`` with their ``file`` and ``line``; ``ignored`` and ``broken`` lines as
        ``{file, line, text, why}``.
    """
    found = _File(name)
    try:
        text = text_of(data, "it")
    except NotText as error:
        # The broken line makes every change ask, and the lines that can be read still deny.
        found.note("broken", error.line, "", "this is not UTF-8 text; save the file as UTF-8")
        text = text_of(decode(data).encode(), "it")
    text = text.rstrip("\x1a")
    if name.endswith(".toml"):
        found.read_policy(text)
    else:
        for number, line in enumerate(text.split("\n"), 1):
            found.read_line(number, line.lstrip("\ufeff").strip())
    return found.parsed


class _File:
    def __init__(self, name: str) -> None:
        self.name = name
        self.parsed: Parsed = {"rules": [], "ignored": [], "broken": []}
        self.lines = 0

    def note(self, kind: str, number: int, text: str, why: str) -> None:
        if len(self.parsed[kind]) < NOTES_MAX:
            self.parsed[kind].append(
                {"file": self.name, "line": number, "text": escaped(masked(text[:200])), "why": why}
            )

    def read_line(self, number: int, line: str, invalid: str = "broken") -> None:
        if not line or line.startswith("#") or self.lines > LINES_MAX:
            return
        self.lines += 1
        if self.lines > LINES_MAX:
            self.note("broken", number, "", f"the file has more than {LINES_MAX} rules")
        elif re.match(r"""(?i)limit\s[^#]*?(?<=\s)then=(?!["']?(ask|pause)["']?(\s|\Z))""", line[:LINE_CHARS_MAX]):
            self.note("ignored", number, line, _ONLY_CAUTION)
        elif why := _IGNORED.get(line.split(None, 1)[0].lower()):
            self.note("ignored", number, line, why)
        else:
            try:
                rule = parse_rule_untrusted(line).compiled(f"{self.name}:{number}")
            except InvalidRule as error:
                self.note(invalid, number, line, error.why)
            else:
                if rule.get("then") in ("stop", "end"):  # Quotes can hide it from the pattern above.
                    self.note("ignored", number, line, _ONLY_CAUTION)
                else:
                    self.parsed["rules"].append({**rule, "file": self.name, "line": number})

    def read_policy(self, text: str) -> None:
        try:
            if any(line.count(".") > 200 for line in text.split("\n")):  # tomllib needs quadratic time for a dotted key
                raise ValueError
            tables = tomllib.loads(text)
        except (ValueError, RecursionError) as error:
            keys, skipped = parse_lines_untrusted(text)
            denials = {
                key.removeprefix("deny."): value
                for key, value in keys.items()
                if key in ("deny.commands", "deny.tools")
            }
            for key, value in denials.items():
                self._read_denials(text, key, value if isinstance(value, list) else [value])
            if denials and not skipped:
                return
            place = re.search(r"at line (\d{1,9}), column \d+\)\Z", str(error))
            self.note("broken", int(place[1]) if place else text.rstrip().count("\n") + 1, "", "it is not valid TOML")
            return
        for section, table in tables.items():
            entries = table.items() if section.lower() == "deny" and isinstance(table, dict) else [(section, None)]
            for key, values in entries:
                if values is not None and key.lower() in ("commands", "tools"):
                    self._read_denials(text, key, values if isinstance(values, list) else [values])
                elif len(self.parsed["ignored"]) < NOTES_MAX:
                    self.note("ignored", _line_of(text, key), key, "only commands and tools under [deny] count")

    def _read_denials(self, text: str, key: str, values: list[object]) -> None:
        # claudectl cuts a list at every comma, also inside quotes.
        for value in [item for one in values for item in (split_list(one) or [one] if isinstance(one, str) else [one])][
            : LINES_MAX + 1 - self.lines
        ]:
            if isinstance(value, str):
                names_file = key.lower() == "commands" and " " not in value and ("." in value or "/" in value)
                line = format_rule(
                    "deny",
                    {key.lower()[:-1]: f"*{value.lstrip('~')}*" if names_file else pattern_from_substring(value)},
                )
                self.read_line(_line_of(text, f'"{value}"', f"'{value}'", key), line, invalid="ignored")
            else:
                self.note("broken", _line_of(text, key), key, f"{key} must be a list of texts")


def _line_of(text: str, *spellings: str) -> int:
    at = next((at for spelling in spellings if (at := text.find(spelling)) >= 0), 0)
    return text.count("\n", 0, at) + 1
