"""Requests of Codex's server and its dialogs on the screen: a yes allows no more than the item shows."""

from __future__ import annotations

import pytest

from mesh.base.errors import Refused
from node.base.agents.codex.prompts import PART
from node.base.agents.codex.requests import FILE_CHANGE, read_request_untrusted
from node.base.agents.mcp_forms import EMPTY
from node.base.agents.parts.prompts import Decision, ServedPrompt
from node.hooks.event import HookEvent
from node.inbox.sources.served_prompts import shows

COMMAND = "item/commandExecution/requestApproval"
TITLE = "Would you like to run the following command?\n\nReason: a step\n\n"
CHOICES = ("Yes, proceed (y)", "No, and tell Codex what to do differently (esc)")


def is_shown(heard: str, method: str, id_: str = "c", **params: object) -> bool:
    request = read_request_untrusted(method, params)
    call = HookEvent(
        "codex", "PermissionRequest", "s", 0, "/shop", tool=request.tool, tool_input={"command": heard}, call_id=id_
    )
    return shows(call, ServedPrompt("s", "", "/shop", "c", request.tool, request.tool_input, None))


@pytest.mark.parametrize(
    ("path", "added", "is_same"), [("/shop/a.md", "hi", True), ("/shop/b.md", "hi", False), ("/shop/a.md", "ho", False)]
)
def test_a_patch_with_another_id_is_known_by_its_files_and_lines(path: str, added: str, is_same: bool):
    heard = "*** Begin Patch\n*** Add File: a.md\n+hi\n*** End Patch"
    changes = [{"path": path, "kind": {"type": "add"}, "diff": added + "\n"}]
    assert is_shown(heard, FILE_CHANGE, "other", changes=changes) == is_same
    assert not is_shown(heard, FILE_CHANGE, "other", changes=[{**changes[0], "kind": {"type": "delete"}}])


@pytest.mark.parametrize(
    "more",
    [
        {"command": "/bin/bash -lc 'make; rm x'"},
        {"command": "/shop/bash -lc make"},
        {"kind": "writeStdin"},
        {"environmentId": "remote"},
        {"networkApprovalContext": {"host": "example.test"}},
        {"additionalPermissions": {"network": {"enabled": True}}},
    ],
)
def test_the_item_of_a_hook_gives_way_if_the_server_asks_for_more(more: dict[str, object]):
    plain = {"command": "/bin/bash -lc make", "kind": "command", "reason": "why"}
    assert is_shown("make", COMMAND, **plain)
    assert not is_shown("make", COMMAND, **plain | more)


def test_a_patch_of_a_hook_must_have_the_servers_files_and_lines():
    patch = "*** Begin Patch\n*** Update File: a.py\n@@\n-one\n+two\n*** End Patch"
    change = {"path": "/shop/a.py", "kind": {"type": "update"}, "diff": "@@ -1,2 +1,2 @@\n zero\n-one\n+two\n"}
    assert is_shown(patch, FILE_CHANGE, changes=[change])
    assert not is_shown(patch, FILE_CHANGE, changes=[change], grantRoot="/")
    for other in ({"path": "/b.py"}, {"diff": "-one\n+six\n"}, {"kind": {"type": "update", "move_path": "/b.py"}}):
        assert not is_shown(patch, FILE_CHANGE, changes=[change | other])


def test_secrets_and_web_pages_are_left_to_the_dialog():
    secret = {"questions": [{"id": "a", "question": "Password?", "isSecret": True}]}
    assert read_request_untrusted("item/tool/requestUserInput", secret).result is None
    login = {"serverName": "db", "mode": "url", "message": "Log in", "url": "https://example.test/"}
    request = read_request_untrusted("mcpServer/elicitation/request", login)
    assert request.result is None
    assert "https://example.test/" in request.tool_input["questions"][0]["question"]
    assert read_request_untrusted("item/tool/call", {}) is None


def test_a_question_that_gives_a_permission_is_marked():
    for id_, is_marked in (("skill_mcp_dependency_install", True), ("mcp_tool_call_approval_7", True), ("db", False)):
        request = read_request_untrusted("item/tool/requestUserInput", {"questions": [{"id": id_, "question": "Yes?"}]})
        assert ("asks_for_permission" in request.tool_input) == is_marked


def test_the_answers_to_a_form_get_its_types():
    fields = {
        "port": {"type": "integer"},
        "sure": {"type": "boolean"},
        "tags": {"type": "array", "items": {"anyOf": [{"const": "a", "title": "One"}, {"const": "b"}]}},
        "note": {"type": "string"},
    }
    form = {"serverName": "db", "mode": "form", "message": "Set up", "requestedSchema": {"properties": fields}}
    request = read_request_untrusted("mcpServer/elicitation/request", form)

    def result(*answers: str) -> object:
        texts = [one["question"] for one in request.tool_input["questions"]]
        return request.result(Decision(True, answers=dict(zip(texts, answers, strict=True))))["content"]

    assert result("80", "No", "One, b", EMPTY) == {"port": 80, "sure": False, "tags": ["a", "b"]}
    with pytest.raises(Refused, match="question 1 takes a whole number"):
        result("8.5", "No", "b", "x")


@pytest.mark.parametrize(
    ("text", "is_whole"),
    [
        ("$ make\ntest", True),
        ("$ make\n[\u2026 3 lines] ctrl + a view all", False),
        ("$ make", None),
        ("$ make test; rm x", None),
        ("$ make test\n\n$ rm x", None),
        (f"$ rm x\n{TITLE}$ make test", None),
        ("Permission rule: network\n\n$ make test", None),
    ],
)
def test_a_dialog_counts_for_a_command_only_if_it_shows_that_one(text: str, is_whole: bool | None):
    found = PART.on_screen(TITLE + text, CHOICES, "Bash", {"command": "make test"})
    assert (found and found.is_whole) is is_whole
