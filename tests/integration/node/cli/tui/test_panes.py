"""The pure parts of the main panes; ``tests/process/cli/test_tui_panes.py`` has them with real nodes."""

import pytest
import trio
from hypothesis import example, given
from hypothesis import strategies as st
from rich.cells import cell_len
from textual import events

from node.base.home.paths import find_home
from node.cli.console import shown
from node.cli.tui.client import NodeClient
from node.cli.tui.panes.conversation import ConversationPane
from node.cli.tui.panes.diff import DIFF_LINES_MAX, diff_lines
from node.cli.tui.panes.inbox import InboxPane
from node.cli.tui.panes.knowledge import lesson_nodes
from node.cli.tui.panes.line_view import Line, _rows
from node.cli.tui.panes.settings import SettingsPane
from node.cli.tui.panes.skills import SkillsPane
from node.cli.tui.panes.task import LINE_CHARS_MAX, LINES_MAX, OutputTail, TaskPane
from node.inbox.items.choices import Asked, Choice, as_lines
from node.inbox.items.offers import with_offers
from tests.support.fakes.daemon import FakeDaemon
from tests.support.fakes.fleet_screen import part, task
from tests.support.fakes.pane_host import hosting, in_asyncio

AT = "2027-01-31T08:00:00.000Z"
ROW = {"node": "n", "name": "mini", "session": "s", "agent": "claude", "status": "working"}
ITEM = {
    "id": "a" * 26,
    "node": "n",
    "name": "mini",
    "kind": "permission",
    "session": "s",
    "task": None,
    "what": "claude wants to use Bash",
}
ITEM |= {"command": "make", "form": "command", "digest": "1", "since": AT, "complete": True, "can_answer": True}


@given(st.text(max_size=300) | st.text("a 漢\u0301\t\u2764\ufe0f", max_size=300), st.integers(12, 60))
@example("\u0301" * 300, 20)
def test_rows_fit_are_printable_keep_their_mark_and_lose_nothing(text, columns):
    rows = list(_rows(Line(text, head="$ ", hang="> "), columns))
    assert "".join(row.text for row in rows) == shown(text.expandtabs(4))
    assert all(cell_len(row.head + row.text) <= columns and row.text.isprintable() for row in rows)
    assert [row.head for row in rows] == ["$ ", *["> "] * (len(rows) - 1)]


@given(
    st.lists(
        st.binary(max_size=30)
        | st.sampled_from([b"\x1b[", b"38;5;", b"38;2;999;", b"m", b"\r", b"\n", b"\x1b]8;;http://x\x1b\\", b"\x08"])
    )
)
def test_any_output_gives_lines_without_links(pieces):
    tail = OutputTail(None)
    for piece in pieces:
        tail.take("stdout", piece)
    assert not [span for line in tail.lines() for span in line.spans if span.style.link]


def test_a_flood_of_output_leaves_its_last_lines_and_a_line_without_an_end_is_cut():
    tail = OutputTail(None)
    for _ in range(5):
        tail.take("stdout", b"y\r\n" * 10_000)
        tail.take("stderr", b"x" * 100_000)
    lines = tail.lines()
    assert ([line.text for line in lines], tail.cut) == ([*["y"] * LINES_MAX, "x" * LINE_CHARS_MAX], True)


def test_a_lesson_that_a_trusted_machine_accepted_does_not_wait_for_a_review():
    row = {"state": "suggested", "category": "lesson", "files": [], "sentence": "Prices are whole cents."}
    *_, waiting, accepted = lesson_nodes({"a": row, "b": row | {"in_use": True}})
    assert (waiting.label[0], accepted.label[0]) == (("○", "yellow"), ("•", "green"))


def test_a_long_diff_is_cut_and_says_so():
    lines = list(
        diff_lines(
            b"diff --git a/x b/x\n--- a/x\n+++ b/x\n@@ -1 +1 @@\n--- kept\n" + b"+y\n" * DIFF_LINES_MAX, "t" * 26
        )
    )
    assert [line.text for line in lines[:3]] == ["x", "@@ -1 +1 @@", "--- kept"]
    assert (len(lines) <= DIFF_LINES_MAX + 1, lines[-1].text[-26:]) == (True, "hivemesh diff tttttttttttt")


@in_asyncio
async def test_enter_opens_a_sub_agent_and_esc_comes_back(tmp_path):
    async def turns(call):
        part = {
            "kind": "agent",
            "at": AT,
            "text": "look around",
            "tool": "Agent",
            "input": {},
            "diff": None,
            "result": None,
            "ok": None,
            "agent": "a1",
        }
        said = part | {
            "kind": "text",
            "tool": None,
            "agent": None,
            "text": f"words of {call.args['subagent'] or 'the session'}",
        }
        return [{"role": "assistant", "parts": [said] if call.args["subagent"] else [part, said]}]

    async def fleet(call):
        await trio.sleep_forever()

    home = find_home(str(tmp_path), {})
    with FakeDaemon(home, {"session.turns": turns, "fleet": fleet}):
        async with hosting(ConversationPane(NodeClient(home), ROW)) as host:
            await host.sees("words of the session")
            await host.press("k", "enter")
            await host.sees("sub-agent a1", "words of a1")
            await host.press("escape")
            await host.sees("▌→ … Agent: look around")
            assert not host.closed


@in_asyncio
async def test_an_answer_that_was_begun_stays_bound_to_the_item_that_was_shown(tmp_path):
    lists = [[ITEM]]

    async def inbox(call):
        while True:
            await call.event({"kind": "inbox", "inbox": list(map(with_offers, lists[-1]))})
            await trio.sleep(0.02)

    home = find_home(str(tmp_path), {})
    with FakeDaemon(home, {"inbox": inbox, "inbox.answer": {"line": None, "note": None}}) as daemon:
        async with hosting(InboxPane(NodeClient(home))) as host:
            await host.sees("$ make")
            await host.press("1", late_s=60)
            lists.append([ITEM | {"id": "b" * 26, "command": "first"}, ITEM | {"command": "rm -rf .", "digest": "2"}])
            await host.sees("$ rm -rf .")
            await host.press("y", late_s=60)
            await host.told("allowed")
        assert [args for verb, args in daemon.asked if verb == "inbox.answer"] == [
            {"id": ITEM["id"], "digest": "1", "answer": "allow", "always": True}
        ]


@in_asyncio
async def test_the_form_never_shows_the_secret_of_a_rule_and_keeps_changes_without_a_node(tmp_path):
    home = find_home(str(tmp_path), {})
    home.config_file.write_text('rules = ["when status=ended then=webhook:https://example.invalid/SECRET"]\n')
    async with hosting(SettingsPane(NodeClient(home)), (120, 30)) as host:
        await host.sees("webhook:***")
        host.pane.entries.go_to(("rules", 0))
        await host.press("enter")
        await host.told("is not shown")
        await host.press("x", "ctrl+s")
        await host.told("hivemesh up")
        await host.sees("1 change not saved", "in the file  when")
        assert "SECRET" not in host.picture


@in_asyncio
async def test_a_long_text_is_shown_in_full_while_it_is_edited(tmp_path):
    async def inbox(call):
        await trio.sleep_forever()

    home, typed, text = find_home(str(tmp_path), {}), [], f"first {'word ' * 52}last"
    with FakeDaemon(home, {"inbox": inbox}):
        async with hosting(pane := InboxPane(NodeClient(home))) as host:
            pane.ask_text("new text:", typed.append, text)
            await host.press("s")
            await host.sees("first word", "lasts")
            await host.press("enter")
    assert typed == [f"{text}s"]


@in_asyncio
async def test_the_wheel_reads_earlier_turns_at_the_top_and_new_ones_leave_the_view_there(tmp_path):
    said = [part(f"reply {number}.", at=AT) for number in range(70)]

    async def conversation(call):
        for one in said:
            await call.event({"kind": "part", "part": one | {"role": "assistant"}})
        return {"cut": False}

    async def turns(call):
        return [{"role": "assistant", "parts": said[-30:]}]

    async def fleet(call):
        while True:
            await call.event({"kind": "fleet", "fleet": [ROW]})
            await trio.sleep(0.05)

    home = find_home(str(tmp_path), {})
    with FakeDaemon(home, {"session.turns": turns, "session.conversation": conversation, "fleet": fleet}):
        async with hosting(pane := ConversationPane(NodeClient(home), ROW)) as host:
            await host.sees("reply 69.")
            for _ in range(3):
                pane.view.post_message(events.MouseScrollUp(pane.view, 5, 5, 0, 0, 0, False, False, False))
            await host.until("the start is read", lambda: "reply 0." in pane.view.text)
            said.append(part("reply 70.", at=AT))
            await host.until("the new one is read", lambda: "reply 70." in pane.view.text)
            await host.sees("reply 41.")
            assert pane.view.text.split() == [word for one in said for word in one["text"].split()]


@in_asyncio
async def test_a_refused_agent_has_the_reason_below_its_prompt(tmp_path):
    refused = task("", "refused", agent="codex", prompt="Fix the login.", detail="Codex is not logged in")

    async def read(call):
        return refused

    home = find_home(str(tmp_path), {})
    with FakeDaemon(home, {"task": read, "logs": read}):
        async with hosting(pane := TaskPane(NodeClient(home), refused)) as host:
            await host.sees("refused on mini")
            assert "Fix the login." in pane.view.text
            assert pane.view.text.endswith("Codex is not logged in")


@in_asyncio
async def test_a_setting_is_found_by_its_name_or_value(tmp_path):
    async with hosting(pane := SettingsPane(NodeClient(find_home(str(tmp_path), {})))) as host:
        await host.sees("listen")
        for keys, found in (
            ((*"/accent", "enter"), "tui.accent"),
            (("home", *"/RELAY_", "enter"), "relay_on_battery"),
            ("]", "relay_bytes_s"),
            ("[", "relay_on_battery"),
            ((*"/tui.list", "enter"), "tui.list_width"),
            ((*"/:9847", "enter"), "listen"),
        ):
            await host.press(*keys)
            assert pane.entries.item == (found, 0)


@pytest.mark.parametrize(
    ("more", "texts"),
    [
        ({"kind": "proposal", "session": None}, ["y accept  n deny  . menu"]),
        ({"kind": "question", "mode": "screen", "command": "make\n  - 1. Yes"}, ["[1] Yes", " 1 choose"]),
    ],
)
@in_asyncio
async def test_the_inbox_names_only_keys_that_apply_and_an_item_as_its_list_does(tmp_path, more, texts):
    _, spans = as_lines([Asked("make", (Choice("Yes"),))], numbered=True)

    async def inbox(call):
        await call.event({"kind": "inbox", "inbox": [with_offers(ITEM | more, spans=spans)]})
        await trio.sleep_forever()

    home = find_home(str(tmp_path), {})
    with FakeDaemon(home, {"inbox": inbox}):
        async with hosting(InboxPane(NodeClient(home))) as host:
            await host.sees(*texts)
            await host.press("n", late_s=60)
            await host.sees('Deny "make" on mini')


@in_asyncio
async def test_the_chosen_row_the_scroll_bar_and_a_question_suit_a_light_terminal_too(tmp_path):
    async with hosting(SettingsPane(NodeClient(find_home(str(tmp_path), {})))) as host:
        await host.sees("listen")
        await host.press("j", "/")
        await host.sees("▌ listen", "search:")
        styles = [(one.text, one.style) for strip in host.screen._compositor.render_strips() for one in strip]
        assert not [text for text, style in styles if style.reverse and style.dim]
        assert not [text for text, style in styles if style.bgcolor and not style.bgcolor.is_default]
        assert [style.color.is_default for text, style in styles if "search:" in text] == [True]


@in_asyncio
async def test_skills_name_the_machine_that_did_not_answer(tmp_path):
    home, unheard = find_home(str(tmp_path), {}), [{"name": "mini", "reason": "the channel ended"}]
    with FakeDaemon(home, {"lesson.skills.list": {"skills": [], "unheard": unheard, "cut": []}}):
        async with hosting(SkillsPane(NodeClient(home))) as host:
            await host.sees("the channel ended")
            assert "no answer from mini" in host.picture


@in_asyncio
async def test_choosing_changes_for_a_plan_asks_for_them(tmp_path):
    plan = ITEM | {"kind": "gate", "mode": "decision", "form": "text", "options": ["approve", "changes", "reject"]}

    async def inbox(call):
        await call.event({"kind": "inbox", "inbox": [with_offers(plan)]})
        await trio.sleep_forever()

    home = find_home(str(tmp_path), {})
    with FakeDaemon(home, {"inbox": inbox, "inbox.answer": {"line": None, "note": None}}) as daemon:
        async with hosting(InboxPane(NodeClient(home))) as host:
            await host.sees("[2] changes")
            await host.press("2", "enter", "2", *"less", "enter", late_s=60)
            await host.told("answered")
        async with hosting(InboxPane(NodeClient(home)), (80, 23)) as host:
            await host.sees("y approve")
            await host.press("y", "y", late_s=60)
            await host.sees("Enter yes")
            await host.press("enter")
            await host.told("allowed")
        answers = [args for verb, args in daemon.asked if verb == "inbox.answer"]
        assert [args["answer"] for args in answers] == ["choose", "allow"]
        assert (answers[0]["choices"], answers[0]["words"]) == (["2"], ["less"])
