"""The table of the fleet says where it is not complete."""

from __future__ import annotations

from node.cli.node.fleet import ENDED_PUBLISHED_MAX, _cut
from node.cli.node.fleet_table import short_id
from node.sessions import summary


def test_machines_with_as_many_ended_sessions_as_are_published_may_have_more() -> None:
    assert ENDED_PUBLISHED_MAX == summary.ENDED_PUBLISHED_MAX
    mini, tower = ({"name": name, "node": name * 6, "status": "ended"} for name in ("mini", "tower"))
    full = [mini] * ENDED_PUBLISHED_MAX + [tower] * (ENDED_PUBLISHED_MAX - 1) + [tower | {"status": "working"}]
    assert [name.partition("~")[0] for name in _cut(full)] == ["mini"]


def test_ids_are_as_long_as_it_takes_to_tell_them_apart() -> None:
    ids = {"01a2a971-29bd-7971", "01a2a971-2cf4-72e2", "3f1c9a52-6d0b-4c1e"}
    assert sorted(short_id(session, ids) for session in ids) == ["01a2a971-29", "01a2a971-2c", "3f1c9a52"]
