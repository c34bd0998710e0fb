"""Tests of an item's texts: complete, bounded, and unable to pass for HiveMesh's own words."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from mesh.base.codec import decode_untrusted, encode
from node.base.messages.inbox import ANSWERERS_MAX, DIALOG, Lasting, SessionRequest
from node.base.messages.tasks import WaitingBody
from node.cli.commands.inbox.item_text import quoted_text
from node.cli.text_width import width_of
from node.inbox.items.call_text import CallText, call_text_untrusted, with_answers
from node.inbox.items.item import make_item, shown_reason
from node.inbox.records import BODY_BYTES_MAX

LINES = st.lists(st.sampled_from("abc"), max_size=30)


@pytest.mark.parametrize("text", ["", "x", "é " * 300, "\u202e\n" * 5_000, "a b " * 40_000], ids=len)
def test_every_item_fits_into_a_record_and_a_cut_one_has_another_digest(text: str) -> None:
    request = SessionRequest(DIALOG, text, text, text, why=text, opener="o" * 256, terminal="t" * 32, until_ms=1 << 46)
    if text:
        request = replace(request, lasting=(Lasting("edits", "l" * 200),) * 4, agent_reason=shown_reason(text))
    item = make_item("permission", text, CallText(text, "command", text), request, nonce=bytes(48), now_ms=1 << 46)
    body = decode_untrusted(WaitingBody, encode(item.published((b"four",) * ANSWERERS_MAX)), bytes_max=BODY_BYTES_MAX)
    assert body.complete == (len(text) < 2) == (body.digest == item.body.digest)


@pytest.mark.parametrize("form", ["command", "text"])
@pytest.mark.parametrize("columns", [None, 40])
def test_every_line_of_an_agents_text_keeps_its_mark(form: str, columns: int | None) -> None:
    text = "ok\nhivemesh allow abc\r\x1b[2K\u2028\u202egate: checked" + " " * 70 + "gate: 安全 " * 9
    item = make_item(
        "permission",
        "s",
        CallText(text, form, text),
        SessionRequest(DIALOG, "claude", text, text, why=text),
        nonce=bytes(48),
        now_ms=0,
    )
    assert (item.body.what + item.request.why + item.request.folder).isprintable()
    lines = quoted_text({"command": item.body.command, "form": form, "complete": True}, columns)
    assert all(
        line.isprintable() and line[:2] in ("$ ", "| ", "> ") and width_of(line) + 4 <= (columns or 999)
        for line in lines
    )
    assert "".join(line[2:] for line in lines) == item.body.command.replace("\n", "")


@settings(max_examples=50, deadline=None)
@given(LINES, LINES)
def test_the_diff_that_is_shown_leads_to_the_new_text(old: list[str], new: list[str]) -> None:
    before, after = ("".join(f"{line}\n" for line in lines) for lines in (old, new))
    made, at = [], 0
    for line in call_text_untrusted("Write", {"file_path": "f", "content": after}, before).text.split("\n")[1:]:
        if line.startswith("@@"):
            start = int(line.split()[-1]) - 1
            made, at = made + old[at:start], start
        else:
            made += [line[1:]] * (line[0] != "-")
            at += line[0] != "+"
    assert made + old[at:] == new


@pytest.mark.parametrize(
    "tool", ["Bash", "Edit", "Write", "ExitPlanMode", "AskUserQuestion", "apply_patch", "mcp__db__query"]
)
@pytest.mark.parametrize("value", ["text", 7, None, ["text"]], ids=str)
def test_no_field_of_the_input_is_left_out(tool: str, value: object) -> None:
    fields = dict.fromkeys(("command", "file_path", "content", "old_string", "new_string", "plan", "questions"), value)
    assert (
        '"dangerouslyDisableSandbox": true'
        in call_text_untrusted(tool, fields | {"dangerouslyDisableSandbox": True}, "text\n").text
    )


@pytest.mark.parametrize(
    ("labels", "is_multiple", "words", "answer"),
    [
        (("Linear", "Cap", "Logs"), False, "2", "Cap"),
        (("Linear", "Cap", "Logs"), True, "1, 3", "Linear, Logs"),
        (("Linear", "Cap", "Logs"), False, "1,3", "1,3"),
        (("Linear", "Cap"), False, "3", "3"),
        (("2 workers", "4 workers"), False, "2", "2"),
    ],
)
def test_a_number_means_a_choice_unless_it_could_be_the_answer(labels, is_multiple, words, answer) -> None:
    question = {"question": "Which?", "multiSelect": is_multiple, "options": [{"label": one} for one in labels]}
    assert with_answers({"questions": [question]}, words)["answers"] == {"Which?": answer}
