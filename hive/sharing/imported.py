"""The units in ``hive.db`` that came from files. They are never published, and never added to this
machine's counters.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress

from hive.unit import TIME_MS_MAX, Unit, decode_unit_untrusted
from mesh.base.codec import Malformed, encode
from mesh.base.db import Connection
from mesh.base.errors import Refused

IMPORTED = bytes(16)
"""Author and owner of all imported units: a file proves nothing about its origin, so all files together are one source.
"""
IMPORTED_MAX = 10_000
"""Imported lessons on one machine; a file that would bring more is refused."""


def stored(connection: Connection) -> dict[bytes, bytes]:
    """Return the encoded units by topic key."""
    return {row[0]: row[1] for row in connection.execute("SELECT key, unit FROM imported")}


def decoded(rows: Mapping[bytes, bytes]) -> dict[bytes, Unit]:
    """Decode stored units; invalid ones are left out."""
    found = {}
    for key, data in rows.items():
        with suppress(Malformed):
            found[key] = decode_unit_untrusted(data, TIME_MS_MAX)
    return found


def put(connection: Connection, units: Mapping[bytes, Unit]) -> int:
    """Store units in place of earlier ones of their topics; returns how many are new or different.

    Raises:
        Refused: There would be more than IMPORTED_MAX.
    """
    earlier = stored(connection)
    if len(earlier.keys() | units.keys()) > IMPORTED_MAX:
        hint = "remove the earlier ones: hivemesh lesson import --clear"
        raise Refused(f"a machine keeps at most {IMPORTED_MAX} imported lessons", reason="limit", hint=hint)
    changed = [(key, data) for key, unit in units.items() if (data := encode(unit)) != earlier.get(key)]
    connection.executemany("INSERT OR REPLACE INTO imported VALUES (?,?)", changed)
    return len(changed)


def delete(connection: Connection, keys: Collection[bytes]) -> int:
    """Delete the units of some topics; returns how many there were."""
    return len(
        connection.executemany("DELETE FROM imported WHERE key=? RETURNING 1", [(key,) for key in keys]).fetchall()
    )
