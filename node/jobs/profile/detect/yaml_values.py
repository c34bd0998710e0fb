"""Reads a YAML file with PyYAML into texts, lists and mappings, within bounds on its depth and its expansion.

The values are built from the parser's events. PyYAML's own composer has no bounds, can overflow the C stack, and
refuses an anchor that is defined twice, which CI systems accept.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

import yaml

from node.jobs.profile.detect.ci_values import Reference, Unreadable, Value

DEPTH_MAX = 64
"""Lists and mappings within each other; a deeper file is not read."""
EXPANDED_CHARS_MAX = 8 << 20
"""Size of a file with each alias replaced by its value; a larger one is not read."""
_Parser = getattr(yaml, "CBaseLoader", yaml.BaseLoader)  # A build without libyaml lacks the faster one.
_NULLS = ("", "~", "null", "Null", "NULL")


class Document(NamedTuple):
    """The last document of a file; GitLab allows a header before it.

    Attributes:
        is_plain: It has no aliases, tags, nested lists, or flow style beyond a list on one line.
    """

    value: Value
    is_plain: bool


def read_yaml(text: str) -> Document:
    """Parse a file. Every scalar stays text, and null is an empty one.

    Raises:
        Unreadable: It is not valid, or exceeds a bound.
    """
    try:
        return _Builder(yaml.parse(text, _Parser)).build()
    except yaml.MarkedYAMLError as error:
        line = f" in line {error.problem_mark.line + 1}" if error.problem_mark else ""
        raise Unreadable(f"it is not valid YAML{line}: {error.problem}") from None
    except (yaml.YAMLError, ValueError, OverflowError):
        raise Unreadable("it has a character that YAML does not allow") from None


@dataclass(frozen=True, slots=True)
class _Anchor:
    value: Value
    chars: int


class _Builder:
    def __init__(self, events: Iterator[yaml.Event]) -> None:
        self._events = events
        self._anchors: dict[str | None, _Anchor] = {}
        self._chars = 0
        self._is_plain = True

    def build(self) -> Document:
        last: Value = ""
        for event in self._events:
            if isinstance(event, yaml.NodeEvent):
                last = self._value(event, 0) or last
        return Document(last, self._is_plain)

    def _value(self, event: yaml.Event, depth: int) -> Value:
        if depth > DEPTH_MAX:
            raise Unreadable(f"it is nested deeper than {DEPTH_MAX} levels")
        if isinstance(event, yaml.AliasEvent):
            return self._alias(event)
        chars_before = self._chars
        value: Value
        if isinstance(event, yaml.ScalarEvent):
            is_null = not event.style and event.value in _NULLS
            value = "" if is_null else event.value
            self._count(len(event.value))
        elif isinstance(event, yaml.SequenceStartEvent):
            value = self._list(event, depth)
        else:
            assert isinstance(event, yaml.MappingStartEvent)
            value = self._mapping(event, depth)
        self._count(1)
        # Only now, so that no value can contain itself.
        if event.anchor:
            self._anchors[event.anchor] = _Anchor(value, self._chars - chars_before)
        return value

    def _alias(self, event: yaml.AliasEvent) -> Value:
        self._is_plain = False
        anchor = self._anchors.get(event.anchor)
        if anchor is None:
            raise Unreadable(f"*{event.anchor} has no anchor before it")
        self._count(anchor.chars)
        return anchor.value

    def _list(self, start: yaml.SequenceStartEvent, depth: int) -> Value:
        items = []
        event = next(self._events)
        while not isinstance(event, yaml.SequenceEndEvent):
            items.append(self._value(event, depth + 1))
            event = next(self._events)
        has_lines = start.start_mark and event.end_mark and start.start_mark.line != event.end_mark.line
        if start.tag or (start.flow_style and has_lines) or any(isinstance(item, list) for item in items):
            self._is_plain = False
        if start.tag == "!reference":
            return Reference(tuple(item if isinstance(item, str) else "?" for item in items))
        return items

    def _mapping(self, start: yaml.MappingStartEvent, depth: int) -> Value:
        if start.flow_style:
            self._is_plain = False
        merged: dict[str, Value] = {}
        event = next(self._events)
        while not isinstance(event, yaml.MappingEndEvent):
            key = self._value(event, depth + 1)
            value = self._value(next(self._events), depth + 1)
            if key == "<<":
                # As in Psych, GitLab's parser, they replace earlier keys, and the first of them counts most.
                for source in reversed(value) if isinstance(value, list) else [value]:
                    if not isinstance(source, dict):
                        raise Unreadable("a merge key (<<) has a value that is no mapping")
                    merged.update(source)
            elif isinstance(key, str):
                merged[key] = value
            event = next(self._events)
        return merged

    def _count(self, chars: int) -> None:
        self._chars += chars
        if self._chars > EXPANDED_CHARS_MAX:
            raise Unreadable(f"its aliases expand to more than {EXPANDED_CHARS_MAX >> 20} MiB")
