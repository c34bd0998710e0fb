"""Targets of lessons from other people: pages and files."""

from __future__ import annotations

import json
from functools import partial

from hive.sharing import pages
from hive.sharing.lesson_file import file_json, parse_file_untrusted
from hive.unit import Unit, text_pattern
from mesh.base.codec import encode
from tests.fuzz.target import Target

NOW_MS = 1_800_000_000_000
UNITS = (
    Unit("project:shop", "permission", "Bash", "make deploy", "deny", 1, 3, NOW_MS, "not on Fridays", True, broke=1),
    Unit(
        "language:python",
        "lesson",
        "Note",
        text_pattern("Größe first"),
        "note",
        2,
        0,
        NOW_MS,
        "Größe first",
        files=("src/a.py",),
    ),
)
KEY, PAGE = bytes(32), pages.encode_page(map(encode, UNITS))


def take_file(data: bytes) -> None:
    """All that is imported can be exported and imported again."""
    units = parse_file_untrusted(data, NOW_MS).units
    assert (
        parse_file_untrusted(json.dumps(file_json(units.values()), ensure_ascii=False).encode(), NOW_MS).units.keys()
        == units.keys()
    )


SHARING = {
    "hive.sharing.lesson_file.parse_file_untrusted": Target(take_file, (json.dumps(file_json(UNITS)).encode(),)),
    "hive.sharing.pages.decode_page_untrusted": Target(pages.decode_page_untrusted, (PAGE,)),
    "hive.sharing.pages.unseal_page_untrusted": Target(
        partial(pages.unseal_page_untrusted, keys={pages.key_id(KEY): KEY}, author=b""),
        (pages.seal_page(PAGE, KEY, b"", bytes),),
        through=("hive.sharing.pages.open_envelope_untrusted",),
    ),
}
