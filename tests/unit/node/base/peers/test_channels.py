"""The order of a conversation's messages."""

from __future__ import annotations

import pytest

from mesh.base.codec import Malformed
from node.base.messages.jobs import JobEnd, JobPart
from node.base.peers.channels import expected


def test_only_a_message_of_the_expected_kind_is_taken():
    assert expected(JobPart, JobPart(b"a")).data == b"a"
    with pytest.raises(Malformed, match="out of order"):
        expected(JobPart, JobEnd())
