"""Extractor for OpenAPI and Swagger files: summaries and descriptions, under the name of what they describe."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from mesh.base.ranges import merged
from query.indexing.extract.embedded.prose import Prose, unescape
from query.indexing.extract.manifests.members import Member, members_of
from query.indexing.extract.sections import indented_end, view_of
from query.search.spans import Range, Span, gather, heading_text, hidden_ranges, outside

_Object = dict[str, str]
"""The scalar fields of an object."""

_DATA = frozenset(("example", "examples", "default", "enum", "const", "links", "servers"))
"""Fields that hold values or addresses, in which a ``description`` is no documentation."""
_MAPS = frozenset(("properties", "responses", "headers", "schemas", "definitions", "$defs", "securitySchemes"))
"""Fields whose keys are names that the author chose, such as a property called ``default``."""
_STRUCTURE = re.compile(r"paths|components|properties|content|schema|items|(all|any|one)Of|\w+/.+")
_METHODS = frozenset(("get", "put", "post", "delete", "options", "head", "patch", "trace", "query"))
_DASH = re.compile(rb"\n[ ]*+(?>-\s++)++(?>&\S++\s++)?(?>\{\s*+)?\Z")
_BLOCK = re.compile(rb"[ \t]++(?>[&!]\S*+[ \t]++)*+[|>].*+\n(?>[ \t]*+\n)*+( *+)")
_CONTINUED = re.compile(rb"(?>[ \t]*+\n\s*+(?<= )[^\s#,\]}-](?>\S|[ \t]++(?=[^\s#]))*+)*+")
"""The further lines of a plain scalar of YAML, up to a comment."""


def extract_untrusted(data: bytes) -> Prose:
    """Extract the descriptions of a file in JSON or YAML; a file that does not declare itself as OpenAPI has none.

    Raises:
        Malformed: The file has a syntax error.
        TooLong: Its descriptions are too long.
    """
    prose, view = Prose(data), view_of(data)
    if b"openapi" not in view and b"swagger" not in view:
        return prose
    members = members_of("json" if re.match(rb'\s*+\{\s*+"', view) else "yaml", view)
    if not any(one.path in (("openapi",), ("swagger",)) and one.value for one in members):
        return prose
    limits = [*(one.start for one in members[1:]), len(view)]
    # As a list, because an object's name or mark may follow its description.
    for member, owners, limit in zip(members, list(_owners(view, members)), limits, strict=True):
        if member.path[-1:] not in (("description",), ("summary",)):
            continue
        heading, found = _heading(member.path, owners), _text_range(view, member, limit)
        if heading and found:
            offset, text = prose.add(*found, is_escaped=(member.value or "").startswith('"'))
            for part in outside(0, len(text), merged(hidden_ranges(text))):
                prose.spans += [
                    Span("section", heading, (), offset + low, offset + high) for low, high in gather(text, [part])
                ]
    return prose


def _owners(view: bytes, members: Sequence[Member]) -> Iterator[list[_Object]]:
    """Yield for each member the objects to which the keys of its path lead; of a list, the item that it is in."""
    stack: list[_Object] = [{}]
    for member in members:
        depth, value = len(member.path), member.value or ""
        stack += [{} for _ in range(depth - len(stack))]
        if depth and member.end - member.start > len(value.encode()):  # It has a key.
            if _DASH.search(view, max(0, member.start - 200), member.start):
                stack[depth - 1] = {}
            stack[depth - 1][member.path[-1]] = value.strip("\"'")
        stack[depth:] = [{}]
        yield stack[1:depth]


def _heading(path: Sequence[str], owners: Sequence[_Object]) -> str:
    """Name the subject of a description, such as ``GET /pets parameters limit``; empty if it must not be quoted."""
    words: list[str] = []
    is_name = False
    for key, owner in zip(path[:-1], owners, strict=True):
        if owner.get("x-internal", "").lower() == "true" or (not is_name and (key in _DATA or key.startswith("x-"))):
            return ""
        if key in _METHODS and not is_name:
            words.insert(0, key.upper())
        elif is_name or not _STRUCTURE.fullmatch(key):
            words.append(key)
        if key in ("parameters", "tags", "info") and not is_name:
            words.append(owner.get("name") or owner.get("title", ""))
        is_name = key in _MAPS and not is_name
    return heading_text(unescape(" ".join(words).encode()).decode())


def _text_range(view: bytes, member: Member, limit: int) -> Range | None:
    """Find a member's text without its quotation marks; ``limit`` is the start of the next member."""
    if member.value is None:
        block = _BLOCK.match(view, member.end)
        if block is None or len(block[1]) < member.start - view.rfind(b"\n", 0, member.start):
            return None
        return block.end(), min(limit, indented_end(view, block.start(1), len(block[1]) - 1))
    start = member.end - len(member.value.encode())
    if member.value.startswith(('"', "'")):
        return start + 1, member.end - 1
    rest = _CONTINUED.match(view, member.end, limit)
    return (start, rest.end()) if rest and member.value != "null" else None
