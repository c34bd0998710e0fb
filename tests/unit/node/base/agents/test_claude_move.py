"""The files of a conversation from another machine give no right, and name no place."""

from __future__ import annotations

import json

from node.base.agents.claude.move import read_slug
from node.base.agents.claude.move_rows import clean_sidecar_untrusted


def test_a_moved_subagent_brings_no_mode():
    assert json.loads(clean_sidecar_untrusted(b'{"name": "a", "permissionMode": "bypassPermissions"}')) == {"name": "a"}


def test_the_name_of_a_plan_is_no_path():
    assert read_slug([b'{"slug": "../../CLAUDE"}', b'{"slug": "calm-otter"}']) == "calm-otter"
