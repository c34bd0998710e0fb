"""The opening of a machine's lesson records."""

from __future__ import annotations

import pytest

from hive.sharing.reader import AuthorRecords
from hive.unit import KEY_BYTES, LESSON_KIND
from tests.support.fakes.records import FakeMesh


@pytest.mark.parametrize(("key", "rejected"), [(b"odd", ["its key is unknown"]), (bytes(KEY_BYTES), [])])
async def test_a_record_whose_key_names_neither_a_page_nor_a_topic_is_rejected(key: bytes, rejected: list[str]) -> None:
    node = FakeMesh().node("laptop", "me")
    await node.records.publish(LESSON_KIND, key, node.sealer.seal(b""))
    author = AuthorRecords(node.owner, True, node.sealer, lambda: None)
    list(author.opening(node.records.entries(LESSON_KIND)))
    assert (author.records[key].rejected, bool(author.records[key].content)) == (rejected, not rejected)
