"""The rules that a repository brings."""

from __future__ import annotations

import pytest

from node.hooks.gate.rules.repository_file import parse_file_untrusted
from tests.support.fakes.secrets import CANARY


@pytest.mark.parametrize(("start", "kind"), [("when status=needs_you", "ignored"), ("wehn status=needs_you", "broken")])
def test_a_line_that_does_not_count_is_listed_without_its_webhook(start: str, kind: str):
    line = f"{start} then=webhook:https://example.test/{CANARY}"
    [note] = parse_file_untrusted(".hivemesh/rules", line.encode())[kind]
    assert note["text"] == f"{start} then=webhook:***"
