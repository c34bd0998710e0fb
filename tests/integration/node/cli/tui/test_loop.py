"""Tests of the first view, the preview and the questions of tasks, on a fixed fleet."""

from __future__ import annotations

from typing import Any

import pytest

from node.base.operations.questions import Question
from node.cli.client import NodeError
from node.cli.tui.task_actions import command_words
from node.cli.tui.tree import View, actions_of, entries
from node.terminals.picture.dialog import Dialog
from tests.support.fakes.command_user import asking
from tests.support.fakes.fleet_screen import (
    NOW_S,
    ago,
    app_of,
    by_menu,
    item,
    on_asyncio,
    part,
    press,
    ready,
    row,
    shows,
    state_of,
    task,
    text_of,
    turns,
    until,
)

RESULT = {"files_changed": 2, "commits": 1}


def refusal(reason: str, text: str) -> NodeError:
    return NodeError(text, kind="refused", hint="", exit_code=5, reason=reason)


def test_all_that_is_counted_stands_first_under_the_names_that_people_gave():
    pushing, moved = row("push", "your_turn"), row("claude-2", title="Round the prices")
    plan = item(pushing, "Approve the plan", kind="gate", session=None, what="a job waits")
    step = task("make check", job="xlt2awkztlowabcd", step="notes", title="Write the notes")
    state = state_of(moved, pushing, inbox=(item(pushing, "git push -f"), plan), tasks=(step, task("fmt", "done")))
    state.ready = [ready("job", "j1", "Rate limit"), ready("result", "task-fmt", "fmt")]
    assert [entry.name for entry in entries(state, View(), NOW_S, 300)] == [
        *("Needs you", "push", "Approve the plan"),
        *("Finished", "Rate limit", "fmt"),
        *("shop", "Round the prices"),
        *("Tasks", "Write the notes"),
    ]
    assert state.waiting() == 4


def test_a_result_can_be_applied_before_the_list_of_tasks_has_it():
    state = state_of(tasks=(task("fmt"),))
    state.ready = [ready("result", "task-fmt", "fmt")]
    (entry,) = (one for one in entries(state, View(), NOW_S, 300) if one.kind == "ready")
    assert [one["do"] for one in actions_of(entry, state)] == ["show", "diff", "apply", "rm"]


@on_asyncio
async def test_no_hint_suggests_allowing_a_dangerous_call():
    one = row("a", "needs_you")
    app = app_of(state_of(one, inbox=(item(one, "git push -f", dangerous=True),)))
    async with app.run_test(size=(80, 24)):
        await shows(app, "Dangerous: n denies, y allows", "n deny")
        assert "y allow " not in text_of(app)


@on_asyncio
async def test_a_call_that_only_the_users_own_rule_asks_about_is_not_called_dangerous():
    one = row("a", "needs_you")
    app = app_of(state_of(one, inbox=(item(one, "git push", dangerous=True, by_own_rules=True),)))
    async with app.run_test(size=(80, 24)):
        await shows(app, "y allows, n denies")
        assert "Dangerous" not in text_of(app)


@on_asyncio
async def test_a_problem_says_what_happened_and_is_only_dismissed():
    what = "claude ran unguarded"
    problem = item(row("a"), "A tool call ran without its hook.", kind="problem", mode="problem", what=what)
    state = state_of(inbox=(problem,))
    assert [entry.name for entry in entries(state, View(), NOW_S, 300)] == ["Needs you", "Claude Code ran unguarded"]
    app = app_of(state)
    app.client.answers["inbox.answer"] = {"note": None}
    async with app.run_test(size=(80, 24)):
        await shows(app, "n dismisses", "n dismiss ")
        assert "allow" not in text_of(app)
        await press(app, "n")
        await shows(app, 'Dismiss "claude ran unguarded"', "Enter yes")
        await press(app, "enter")
        await shows(app, f'dismissed "{what}"')


@on_asyncio
async def test_a_terminal_shows_its_picture_where_it_fits_and_else_its_conversation():
    app = app_of(state_of(row("a")))
    app.client.answers["terminal.screen"] = {"cols": 80, "lines": ["\x1b[31mpicture\x1b]52;c;aGk=\x07", "", ""]}
    app.client.answers["session.turns"] = turns(
        '<pasted_content id="a1">\nmy words\n</pasted_content id="a1">', part("**Done**, " + "really " * 12 + "done.")
    )
    async with app.run_test(size=(80, 24)) as pilot:
        await shows(app, "laptop · $1.50 · context 42%", "> my words", "Done, really", "really done.")
        assert "pasted" not in text_of(app)
        assert "picture" not in text_of(app)
        await pilot.resize_terminal(160, 48)
        await shows(app, "─ terminal ─", "picture", "> my words", "checkout")
        assert text_of(app).replace("\n", "").isprintable()
        assert not app.client.asked("terminal.view")


@pytest.mark.parametrize(
    ("text", "words"),
    [("pytest -k 'a b'", ["pytest", "-k", "a b"]), *((one, ["sh", "-c", one]) for one in ("a | b", "X=1 a", "it's"))],
)
def test_only_a_command_that_needs_a_shell_gets_one(text: str, words: list[str]):
    assert command_words(text) == words


@on_asyncio
async def test_a_run_asks_what_the_command_asks_and_keeps_its_text_until_it_has_started():
    questions = [
        Question("dump.sql has 90 MB.", "Send it?", reason="untracked").question,
        Question("Tasks can install the dependencies", "Do that from now on?", reason="auto_setup").question,
    ]

    def run(args: dict[str, Any]) -> dict[str, Any]:
        for question in questions:
            if question["digest"] not in args.get("answers", {}):
                raise NodeError("open", kind="refused", hint="", exit_code=5, question=question)
        return task("pytest -q")

    app = app_of(state_of())
    app.client.answers["run"] = run
    async with app.run_test(size=(80, 24)):
        await press(app, "!", *"pytest -q", "tab", "m", "enter")
        await shows(app, "dump.sql has 90 MB. Send it?")
        await press(app, "escape", "!", "tab", "m", "enter")
        await shows(app, "Send it?")
        await press(app, "y")
        await shows(app, "Do that from now on?")
        await press(app, "n")
        await shows(app, "running on mini  pytest -q")
    assert [len(args.get("answers", ())) for args in app.client.asked("run")] == [0, 0, 1, 2]
    assert app.client.asked("run")[-1] == {
        "node": "mini~mini",
        "cwd": "/home/ana/here",
        "argv": ["pytest", "-q"],
        **dict.fromkeys(("tree", "detach", "asks"), True),
        "answers": {questions[0]["digest"]: {"choice": "yes"}, questions[1]["digest"]: {"choice": "no"}},
    }


@on_asyncio
async def test_an_old_result_stays_listed_after_it_was_applied_so_that_it_can_be_undone():
    old = task("fmt", "done", result=RESULT, ended_at=ago(200_000))
    state = state_of()
    state.ready = [ready("result", old["task"], "fmt")]

    def apply(args: dict[str, Any]) -> dict[str, Any]:
        if not (args["undo"] or args.get("answers") == {"d1": {"choice": "yes"}}):
            raise asking("runs_later", details=["M Makefile"])
        old["applied_in"] = None if args["undo"] else "/shop"
        return {"files": [{"path": "Makefile", "change": "M"}], "top": "/shop", "undone": args["undo"]}

    app = app_of(state)
    app.client.answers |= {"apply": apply, "task": lambda _: dict(old)}
    async with app.run_test(size=(80, 24)):
        await press(app, "Y", "enter")
        assert not app.client.asked("apply")
        await press(app, "Y", "y")
        await shows(app, "M Makefile")
        await press(app, "y")
        await shows(app, "applied: 1 file in /shop", "0 waiting")
        await press(app, "u", "y")
        await until("it is undone", lambda: not old["applied_in"])
        await shows(app, "undone: 1 file")


@on_asyncio
async def test_a_conflict_gets_markers_only_after_a_yes():
    done = task("fmt", "done", result=RESULT, ended_at=ago(200_000))
    state = state_of()
    state.ready = [ready("result", done["task"], "fmt")]
    plan = {"files": [{"path": "a.py", "change": "M"}], "conflicts": ["a.py"], "top": "/shop"}

    def apply(args: dict[str, Any]) -> dict[str, Any]:
        if "answers" not in args:
            raise asking("conflict")
        return plan | {"undone": False}

    app = app_of(state)
    app.client.answers |= {"apply": apply, "task": lambda _: dict(done)}
    async with app.run_test(size=(80, 24)):
        await press(app, "Y", "y")
        await shows(app, "Go on?")
        assert len(app.client.asked("apply")) == 1
        await press(app, "y")
        await shows(app, "resolve the conflicts in a.py")


@on_asyncio
async def test_forms_offer_no_relay_and_no_folder_that_only_a_sandbox_has(tmp_path):
    state = state_of(row("a", cwd="/tree/shop"), row("b", cwd=str(tmp_path)))
    state.peers[1]["roles"] = ["relay"]
    app = app_of(state)
    async with app.run_test(size=(80, 24)):
        for key in "cD!g":
            await press(app, key)
            await shows(app, "folder     /home/ana/here")
            assert "gpu" not in text_of(app)
            await press(app, "escape")
        await press(app, "j", "g")
        await shows(app, f"folder     {str(tmp_path)[:40]}")


@pytest.mark.parametrize(
    ("operation", "keys", "sent"),
    [
        ("say.session", ("i", *"hi"), {"text": "hi", "typed": True}),
        ("terminal.new", ("c", "right", "up", *"hi"), {"agent": "claude", "prompt": "hi"}),
        ("job.start", ("g", *"hi", "shift+tab", *"$2.50"), {"text": "hi", "budget_usd": 2.5}),
        ("job.start", ("g", *"hi", "shift+tab", *"2,5"), {"budget_usd": 2.5}),
        ("job.start", ("g", *"hi", "shift+tab", *"2,500"), {"budget_usd": "2,500"}),
    ],
)
@on_asyncio
async def test_a_form_that_has_failed_opens_again_as_it_was(operation: str, keys: tuple[str], sent: dict[str, Any]):
    def fail(_: object) -> None:
        raise refusal("", "not today")

    app = app_of(state_of(row("a")))
    app.client.answers[operation] = fail
    async with app.run_test(size=(80, 24)):
        for typed in (keys, keys[:1]):
            await press(app, *typed, "ctrl+s")
            await shows(app, "not today")
    first, second = app.client.asked(operation)
    assert first == second == first | sent


@on_asyncio
async def test_a_diff_and_the_overview_lead_back_to_where_they_were_opened():
    def diff(_: object) -> None:
        raise refusal("", "the diff")

    done = task("fmt", "done", result=RESULT)
    app = app_of(state_of(tasks=(done,)))
    app.client.answers["diff"] = diff
    async with app.run_test(size=(80, 24)):
        in_task, in_list = "Tab details", "q leave"
        for keys, text in (
            *((["enter"], in_task), ("d", "the diff"), ("q", in_task), ("q", in_list)),
            *(("d", "the diff"), ("q", in_list), (["ctrl+b", "T", "escape"], in_list)),
            *((["enter"], in_task), ("d", "the diff"), (["ctrl+b", "t"], in_list)),
        ):
            await press(app, *keys)
            await shows(app, text)


@on_asyncio
async def test_the_top_of_the_list_is_in_view_whenever_the_chosen_row_leaves_room_for_it():
    app = app_of(state_of(row("asks", "needs_you"), *(row(f"s{at:02}") for at in range(25))))
    async with app.run_test(size=(80, 24)):
        await press(app, "end")
        await until("it has scrolled", lambda: "Needs you" not in text_of(app))
        await press(app, "pageup")
        await shows(app, "Needs you")


@on_asyncio
async def test_an_agent_that_shows_a_dialog_before_its_first_prompt_gets_true_advice():
    one = row("a", "needs_you", session=None, actions=[])
    asked = [{"text": "Trust it?", "several": False, "words": "", "choices": [{"label": "Yes", "about": ""}]}]
    dialog = item(one, "Trust it?\n  - 1. Yes", kind="question", mode="screen", task=one["terminal"])
    app = app_of(state_of(one, inbox=(dialog | {"asked": asked},)))
    async with app.run_test(size=(80, 24)):
        await shows(app, "A number answers, n denies", "q leave")
        assert "y allow" not in text_of(app)
        await press(app, "i")
        await shows(app, "a takes no messages now; type in its terminal")


@pytest.mark.parametrize(
    ("end", "text"),
    [
        ([{"state": "delivered", "reason": None}], "delivered: your message to a"),
        ([{"state": "dropped", "reason": "the session ended"}], "dropped: your message to a on laptop: the session"),
        ([], "your message to a on laptop is no longer queued"),
    ],
)
@on_asyncio
async def test_the_notice_of_a_queued_message_follows_it(monkeypatch, end: list[dict[str, Any]], text: str):
    monkeypatch.setattr("node.cli.tui.actions.QUEUED_S", 0.02)
    app, queued = app_of(state_of(row("a"))), {"message": "m", "state": "queued", "reason": "it is working"}
    app.client.answers |= {"say.session": queued, "say.list": {"messages": [queued]}}
    async with app.run_test(size=(80, 24)):
        await press(app, "i", *"hi", "enter")
        await shows(app, "queued: your message")
        app.client.answers["say.list"] = {"messages": end}
        await shows(app, text)


@pytest.mark.parametrize("keys", [(), ("enter",)])
@on_asyncio
async def test_a_notice_of_several_lines_leaves_the_newest_reply_in_sight(keys: tuple[str, ...]):
    app = app_of(state_of(row("a", terminal=False)))
    app.client.answers["session.turns"] = turns("go", *(part(f"reply {number}.") for number in range(40)))
    async with app.run_test(size=(80, 24)):
        await press(app, *keys)
        await shows(app, "reply 39.")
        app.tell("a long notice " * 15 + "ends")
        await shows(app, "ends", "reply 39.")


@pytest.mark.parametrize("sentences", [2, 40])
@on_asyncio
async def test_the_preview_of_a_dialog_reaches_its_command(sentences: int):
    one, reason = row("a", "needs_you", agent="codex"), "It writes outside the sandbox. " * sentences
    text = f"Would you like to run the following command?\n\nEnvironment: local\n\nReason: {reason}\n\n$ touch made"
    always = "Yes, and don't ask again for commands that start with `touch` (p)"
    dialog = Dialog(text, ("Yes, proceed (y)", always, "No, and tell Codex what to do differently (esc)"))
    app = app_of(state_of(one, inbox=(item(one, dialog.shown(), kind="question", form="question"),)))
    async with app.run_test(size=(80, 24)):
        await shows(app, "Would you like to run", "$ touch made", "n denies")
        assert ("more lines" in text_of(app)) == (sentences == 40)


@on_asyncio
async def test_a_search_without_a_hit_offers_the_best_sessions():
    hit = {"node": "n", "name": "mini", "agent": "claude", "session": "s1", "title": "Prices", "project": "shop"}
    best = hit | {"at": ago(90_000), "role": "assistant", "snippet": "$ grep round"}
    answer = {"hits": [], "ranked": [best], "unheard": [], "partial": [{"text": "box is too old"}]}
    app = app_of(state_of())
    app.client.answers["session.search"] = lambda _: answer
    async with app.run_test(size=(80, 24)):
        await press(app, *by_menu("find words"), *"round", "enter")
        await shows(app, "not all words matched", "$ grep round", "box is too old")
        await press(app, "enter")
        await until("it is opened", lambda: app.client.asked("session.turns"))
