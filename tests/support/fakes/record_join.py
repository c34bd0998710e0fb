"""The merge of records as plain code: the reference for the laws of the merge and for the SQL store."""

from __future__ import annotations

from collections.abc import Iterable

from mesh.records.kinds import rule_of
from mesh.records.record import Record, quota_group


def join(records: Iterable[Record]) -> dict[tuple[bytes, int, bytes], Record]:
    """Merge admitted records into the store's content: the reference that the SQL store is tested against.

    Args:
        records: In any order, duplicates allowed.

    Returns:
        Each register with the version that is kept.
    """
    newest: dict[tuple[bytes, int, bytes], Record] = {}
    for record in records:
        held = newest.get(record.register)
        if held is None or record.order > held.order:
            newest[record.register] = record
    groups: dict[tuple[bytes, int], list[Record]] = {}
    for record in newest.values():
        groups.setdefault((record.author, quota_group(record.kind)), []).append(record)
    survivors: list[Record] = []
    for (_, group), members in groups.items():
        members.sort(key=lambda record: record.order, reverse=True)
        survivors.extend(members[: rule_of(group).quota])
    return {record.register: record for record in survivors}
