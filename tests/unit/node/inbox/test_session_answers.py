"""Who may answer the calls of sessions, and what an answer passes on."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import Any

import pytest
import trio

from mesh.base.errors import Refused
from node.base.agents.parts.prompts import Decision, LastingChoice
from node.base.messages.inbox import DIALOG, PROBLEM, SCREEN, THERE, Pick, SessionRequest
from node.base.messages.tasks import Answered
from node.base.peers.rights import RightSettings
from node.hooks.event import HookEvent
from node.inbox.check_answer import DENY
from node.inbox.items.call_text import CallText
from node.inbox.items.open_items import OpenItem
from node.inbox.sources.session_answers import form_reply
from tests.support.fakes.inbox_machine import SECRET, Laptop

DANGEROUS = {"verdict": "ask", "reason": "it forces a push"}
QUESTION = {"questions": [{"question": "Which?", "options": [{"label": "red"}, {"label": "green"}]}]}
EDITS = LastingChoice("edits", "accept all edits", "all")


async def open_dialog(laptop: Laptop, **changes: Any) -> tuple[OpenItem, list[Decision]]:
    """Open a dialog whose answers go to the agent's server; returns its item, and what the agent gets."""
    got: list[Decision] = []

    async def send(decision: Decision) -> str:
        got.append(decision)
        return ""

    one = await laptop.items.read(replace(laptop.call, **changes), DIALOG, 0)
    laptop.items.add(one)
    laptop.items.connect(one, send, [EDITS])
    return one, got


async def test_a_machine_without_the_right_may_not_allow_a_call(laptop: Laptop) -> None:
    await laptop.ask()
    assert await laptop.answer(laptop.tower) == "not_named"
    assert (await laptop.ask()).verdict == "deny"
    laptop.let_tower_speak()
    assert await laptop.answer(laptop.tower) == "taken"
    assert (await laptop.ask()).verdict == "allow"


async def test_a_denial_without_the_right_passes_no_words_on(laptop: Laptop) -> None:
    heard = []
    laptop.sessions.on_answer(lambda call, allowed, words: heard.append(words))
    await laptop.ask()
    assert await laptop.answer(laptop.tower, decision=DENY, reason="push it instead") == "taken"
    assert "push it instead" not in (await laptop.ask()).text
    laptop.let_tower_speak()
    await laptop.ask()
    await laptop.answer(laptop.tower, decision=DENY, reason="use ninja")
    assert "use ninja" in (await laptop.ask()).text
    assert heard == ["", "use ninja"]


async def test_a_yes_ends_with_the_right_of_its_machine(laptop: Laptop) -> None:
    laptop.let_tower_speak()
    await laptop.ask()
    await laptop.answer(laptop.tower)
    laptop.settings.current = RightSettings()
    assert (await laptop.ask()).verdict == "deny"


async def test_only_the_machine_that_gave_a_yes_withdraws_it(laptop: Laptop) -> None:
    for by, outcome, verdict in ((laptop.tower, "answered", "allow"), (laptop.me, "taken", "deny")):
        await laptop.ask()
        request = list(laptop.items)[-1].item.body.request
        await laptop.answer(laptop.me)
        await laptop.ask(session=by.name)
        assert await laptop.answer(by, request=request, decision=DENY, is_limited=True) == outcome
        assert (await laptop.ask()).verdict == verdict


async def test_files_are_saved_before_a_yes_and_the_right_is_checked_after_that(laptop: Laptop) -> None:
    saved = []

    async def save(call: HookEvent) -> None:
        saved.append(list(got))
        laptop.settings.current = RightSettings()

    laptop.items.before_yes = save
    _, got = await open_dialog(laptop)
    assert (await laptop.answer(laptop.tower), saved) == ("not_named", [])
    laptop.let_tower_speak()
    assert (await laptop.answer(laptop.tower), got) == ("not_named", [])
    assert await laptop.answer(laptop.me) == "taken"
    assert (saved, [decision.allowed for decision in got]) == ([[], []], [True])


async def test_an_answer_that_does_not_fit_its_item_reaches_no_agent(laptop: Laptop) -> None:
    one, got = await open_dialog(laptop)
    unfit: list[tuple[dict[str, Any], str]] = [
        ({"expires_ms": laptop.now_ms - 1}, "expired"),
        ({"digest": bytes(32), "decision": DENY}, "changed"),
        ({"digest": one.item.cut_digest}, "incomplete"),
        ({"mode": "auto"}, "mode"),
        ({"also": "folder"}, "also"),
        ({"also": "edits", "decision": DENY}, "also"),
    ]
    for changes, reason in unfit:
        assert await laptop.answer(laptop.me, **changes) == reason
    one.change(mode=THERE)
    assert await laptop.answer(laptop.me) == "answer_there"
    await open_dialog(laptop, tool="AskUserQuestion", tool_input=QUESTION)
    assert await laptop.answer(laptop.me) == "answers"
    assert await laptop.answer(laptop.me, picks=(Pick((3,)),)) == "answers"
    assert await laptop.answer(laptop.me, reason="red", always=True) == "always"
    assert (got, len(list(laptop.items))) == ([], 2)


async def test_a_call_with_a_secret_is_allowed_only_here_and_only_once(laptop: Laptop) -> None:
    laptop.let_tower_speak()
    await laptop.ask(tool_input={"command": f"deploy {SECRET}"})
    assert await laptop.answer(laptop.tower) == "incomplete"
    assert await laptop.answer(laptop.me, always=True) == "always"
    assert await laptop.answer(laptop.me) == "taken"
    await laptop.journal.flush()
    rows = [*laptop.journal.latest("inbox.asked"), *laptop.journal.latest("inbox.answered")]
    assert [SECRET in row.fields["command"] for row in rows] == [False, False]
    assert laptop.settings.rules == []


async def test_a_call_that_the_gate_asks_about_gets_no_lasting_yes(laptop: Laptop) -> None:
    _, got = await open_dialog(laptop, decision=DANGEROUS)
    assert await laptop.answer(laptop.me, always=True) == "always"
    assert await laptop.answer(laptop.me, also="edits") == "also"
    assert (got, laptop.settings.rules) == ([], [])


async def test_a_rule_from_a_machine_without_a_shell_is_only_proposed(laptop: Laptop) -> None:
    laptop.let_tower_speak()
    await laptop.ask()
    assert await laptop.answer(laptop.tower, always=True) == "taken"
    assert await laptop.answer(laptop.tower) == "local_only"
    assert laptop.settings.rules == []
    assert await laptop.answer(laptop.me) == "taken"
    assert len(laptop.settings.rules) == 1


async def test_a_lasting_choice_needs_the_right_to_open_a_shell(laptop: Laptop) -> None:
    _, got = await open_dialog(laptop)
    laptop.let_tower_speak()
    assert await laptop.answer(laptop.tower, also="edits") == "policy"
    laptop.let_tower_speak(terminals="mine", must_ask=frozenset({("terminals", laptop.tower.node)}))
    assert await laptop.answer(laptop.tower, also="edits") == "policy"
    laptop.let_tower_speak(terminals="mine")
    assert await laptop.answer(laptop.tower, also="edits") == "taken"
    assert [decision.lasting for decision in got] == [EDITS]


async def test_a_machine_without_the_right_to_speak_adds_no_rule_by_a_denial(laptop: Laptop) -> None:
    laptop.settings.current = RightSettings(terminals="mine")
    await laptop.ask()
    assert await laptop.answer(laptop.tower, decision=DENY, always=True) == "taken"
    assert laptop.settings.rules == []


async def test_a_yes_that_starts_work_needs_the_right_to_write(laptop: Laptop) -> None:
    one, got = await open_dialog(laptop)
    one.change(wakes=True)
    assert (await laptop.answer(laptop.me), got) == ("forbidden", [])
    assert await laptop.answer(laptop.me, wakes=True) == "taken"


async def test_a_machine_without_the_right_presses_no_key_in_a_terminal(laptop: Laptop) -> None:
    pressed = []

    async def press(one: OpenItem, answer: object, by: Any) -> Answered:
        pressed.append(by.name)
        return Answered(True, "", "")

    item = laptop.items.make("question", "s", CallText("asks", "text", "Trust?"), SessionRequest(SCREEN, "claude"))
    laptop.items.add(OpenItem(item, ("claude", "s"), press=press))
    assert await laptop.answer(laptop.tower, decision=DENY) == "not_named"
    assert await laptop.answer(laptop.me, decision=DENY) == "taken"
    assert pressed == ["laptop"]


async def test_a_problem_is_only_dismissed_and_not_by_a_machine_without_the_right(laptop: Laptop) -> None:
    item = laptop.items.make(PROBLEM, "s", CallText("failed", "text", ""), SessionRequest(PROBLEM, "claude"))
    laptop.items.add(OpenItem(item, ("claude", "s")))
    assert await laptop.answer(laptop.tower, decision=DENY) == "not_named"
    assert await laptop.answer(laptop.me) == "problem"
    assert await laptop.answer(laptop.me, decision=DENY) == "taken"


@pytest.mark.parametrize("tool", ["Write", "ExitPlanMode"])
async def test_a_yes_is_refused_after_its_file_or_plan_has_changed(laptop: Laptop, tool: str) -> None:
    file = laptop.project / "notes.md"
    file.write_text("before\n")
    given = {"Write": {"file_path": str(file), "content": "new\n"}, "ExitPlanMode": {"planFilePath": str(file)}}
    _, got = await open_dialog(laptop, tool=tool, tool_input=given[tool])
    file.write_text("somebody's work\n")
    assert (await laptop.answer(laptop.me), got) == ("changed", [])
    assert len(list(laptop.items)) == (tool == "Write")


async def test_the_journal_has_no_content_of_files(laptop: Laptop) -> None:
    await laptop.ask(tool="Write", tool_input={"file_path": "notes.md", "content": "private words\n"})
    await laptop.journal.flush()
    assert [row.fields["command"] for row in laptop.journal.latest("inbox.asked")] == ["--- notes.md"]


async def test_a_call_that_cannot_be_shown_or_counts_as_denied_gets_no_item(laptop: Laptop) -> None:
    assert (await laptop.ask(complete=False)).verdict == "deny"
    assert (await laptop.ask(decision={"verdict": "deny", "reason": "a limit"})).text == "a limit"
    assert list(laptop.items) == []


async def test_a_request_is_kept_for_the_next_start_until_it_is_answered(laptop: Laptop) -> None:
    kept = partial(laptop.recovery.kept, laptop.now_ms)
    await laptop.ask()
    assert [event.tool_input for event in kept(1_000)] == [{"command": "make"}]
    await laptop.answer(laptop.me, decision=DENY)
    assert kept(1_000) == []
    await laptop.ask(session="other")
    assert kept(0) == []


async def test_a_yes_that_a_rule_has_used_passes_the_node_once(laptop: Laptop) -> None:
    await laptop.ask(call_id="1")
    await laptop.answer(laptop.me)
    await laptop.ask(call_id="2")
    verdicts = [(await laptop.sessions.ask_and_wait(laptop.call, 0)).verdict for _ in range(2)]
    assert verdicts == ["allow", "deny"]


async def test_only_the_file_that_was_sent_is_read_without_a_prompt(laptop: Laptop) -> None:
    sent = laptop.project / "picture.png"
    sent.touch()
    laptop.sessions.let_read("s", str(sent))
    # A call that is too large to be shown does not make its hook wait.
    read = replace(laptop.call, tool="Read", tool_input={"file_path": str(sent)}, complete=False)

    async def verdict(**changes: Any) -> str:
        with trio.fail_after(10):
            return (await laptop.sessions.permission_request(replace(read, **changes))).verdict

    assert await verdict() == "allow"
    others: dict[str, Any] = {"tool": "Write", "session": "t", "decision": DANGEROUS, "tool_input": {"file_path": "x"}}
    assert {await verdict(**{name: value}) for name, value in others.items()} == {"none"}
    sent.unlink()
    sent.symlink_to(laptop.project / ".git/HEAD")
    assert await verdict() == "none"


async def test_a_prompt_that_is_too_large_to_be_shown_cannot_be_allowed(laptop: Laptop) -> None:
    async with trio.open_nursery() as nursery:
        nursery.start_soon(laptop.sessions.permission_request, replace(laptop.call, complete=False))
        await laptop.items.changed.wait()
        assert [one.mode for one in laptop.items] == [THERE]
        assert await laptop.answer(laptop.me) == "answer_there"


async def test_a_call_whose_limit_was_not_counted_is_judged_anew_before_a_yes_passes_it(
    laptop: Laptop, monkeypatch: pytest.MonkeyPatch
) -> None:
    await laptop.ask()
    await laptop.answer(laptop.me)
    monkeypatch.setattr("node.inbox.sources.recovery.check_event", lambda *_: {"verdict": "deny", "reason": "a limit"})
    assert (await laptop.ask(decision={"uncounted": True})).text == "a limit"


async def test_a_lasting_choice_is_offered_only_if_its_label_can_be_shown(laptop: Laptop) -> None:
    one, _ = await open_dialog(laptop)
    labels = {"edits": "accept edits", "rule": f"allow {SECRET}", "folder": "allow\x1b[2K", "session": "a " * 500}
    one.offer([LastingChoice(name, label, None) for name, label in labels.items()])
    assert list(one.lasting) == ["edits"]


async def test_a_yes_to_a_form_that_the_inbox_cannot_show_is_refused(
    laptop: Laptop, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(laptop.items, "is_attended", lambda call: False)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(laptop.sessions.server_question, laptop.call)
        await laptop.items.changed.wait()
        assert await laptop.answer(laptop.me) == "answer_there"
        assert await laptop.answer(laptop.me, decision=DENY) == "taken"


def test_a_form_without_fields_takes_only_yes_or_no() -> None:
    def verdict(words: str) -> str:
        return form_reply([], Decision(True, answers={"Delete it?": words})).verdict

    assert (verdict("Yes"), verdict("no")) == ("allow", "deny")
    with pytest.raises(Refused, match="only Yes or No"):
        verdict("not yet")


async def test_a_choice_in_the_dialog_of_a_call_is_not_made_for_always(laptop: Laptop) -> None:
    pressed = []

    async def press(one: OpenItem, answer: Any, by: object) -> Answered:
        pressed.append(answer.always)
        return Answered(True, "", "")

    one, got = await open_dialog(laptop)
    one.press = press
    assert await laptop.answer(laptop.me, reason="1", always=True) == "always"
    assert await laptop.answer(laptop.me, reason="1") == "taken"
    assert (pressed, got, laptop.settings.rules) == ([False], [], [])
