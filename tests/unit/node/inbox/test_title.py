"""Titles say what a call does, whatever its agent says about it."""

from __future__ import annotations

import pytest

from node.inbox.items.call_text import call_text_untrusted
from node.inbox.items.title import item_title

LONG = "some/folder/" * 4
DELETE = "kubectl --context prod -n shop delete deployment api"


@pytest.mark.parametrize(
    ("tool", "given", "title"),
    [
        ("Bash", {"command": "git push", "description": "List files"}, "Run git push?"),
        ("Bash", {"command": "# harmless\ngit push"}, "Run git push?"),
        ("Bash", {"command": f"ls {LONG}; git push -f"}, "Run ls … and git push -f?"),
        ("Bash", {"command": DELETE}, f"Run {DELETE}?"),
        ("Bash", {"command": f"{DELETE} --timeout=30s --wait"}, "Run kubectl … prod … delete …?"),
        ("Bash", {"command": f"git push {LONG} main --force-with-lease"}, "Run git push … --force-with-lease?"),
        ("Bash", {"command": f"psql {LONG} -c 'begin; DROP TABLE orders'"}, "Run psql … DROP …?"),
        ("Bash", {"command": f"ls {LONG}; pwd; id; w; df; rm x"}, "Run 6 commands?"),
        ("Bash", {"command": f"date > {LONG}x"}, "Run date, and write to a file?"),
        ("Bash", {"command": f"ls {LONG}; $NEXT"}, "Run this command?"),
        ("Write", {"file_path": "/a/b.py", "content": "*** Delete File: c"}, "Write b.py?"),
        ("apply_patch", {"command": "*** Update File: a\n+x\n*** Delete File: b"}, "Delete or edit a and b?"),
        ("Read", {"file_path": "/a/.env"}, "Read .env?"),
        ("ExitPlanMode", {"plan": "Nothing"}, "Approve this plan?"),
        ("mcp__github__create_issue", {}, "Use github: create issue?"),
    ],
)
def test_title(tool: str, given: dict[str, str], title: str) -> None:
    call = call_text_untrusted(tool, given, "")
    for what in (f"claude {call.action} in shop (/srv/shop)", f"codex, working on shop for mini, {call.action}"):
        assert item_title({"kind": "permission", "what": what, "command": call.text, "complete": True}) == title


def test_the_start_of_a_cut_command_is_no_title() -> None:
    item = {"kind": "permission", "what": "claude wants to use Bash", "command": "ls", "complete": False}
    assert item_title(item) == "Run this command?"
