"""Requests that end before an index is read."""

from contextlib import closing

import pytest

from mesh.base.errors import MeshError
from query.server.indexes import Indexes
from query.server.operations import KEY_CHARS_MAX, OPERATIONS, Caller


@pytest.mark.parametrize(
    ("operation", "arguments", "reason"),
    [
        ("delete", {}, "bad_operation"),
        *((name, {}, "bad_operation") for name, operation in OPERATIONS.items() if operation.read is None),
        ("doc", [], "bad_json"),
        ("doc", {"path": "a.md", "depth": 1}, "unknown_field"),
        ("doc", {}, "bad_path"),
        ("doc", {"path": "a" * (KEY_CHARS_MAX + 1)}, "bad_path"),
        ("doc", {"path": "a.md", "cursor": 1}, "bad_cursor"),
        ("doc", {"path": "a" * KEY_CHARS_MAX}, "no_index"),
    ],
)
def test_a_bad_request_and_a_missing_index_each_have_their_reason(tmp_path, operation, arguments, reason):
    with closing(Indexes(tmp_path)) as indexes, pytest.raises(MeshError) as caught:
        indexes.run_untrusted("kettle", operation, arguments, Caller())
    assert caught.value.reason == reason
