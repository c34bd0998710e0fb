"""Tests of the fold of hook events, files and processes, through the list of sessions. Times are seconds."""

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from node.base.agents.pricing import PRICES
from node.base.agents.registry import hook_of
from node.base.journal.store import Entry
from node.base.operations.caller import ProcessKey
from node.hooks.event import HookEvent
from node.sessions.history import SessionHistory
from node.sessions.status.conflicts_and_unguarded import HEARD_MAX
from node.sessions.status.hook_state import ACTORS_MAX, MAIN, HookLog
from node.sessions.status.session_list import KEPT_MAX, Listing
from node.sessions.status.status_rules import STATUSES, Life
from node.sessions.status.summary import BODY_BYTES_MAX, body_untrusted, encode_body
from node.sessions.transcripts.store import StoredSession, StoredSubagent
from node.sessions.transcripts.transcript_state import Edit, FinishedCall, PendingCall, TranscriptState

DAY_S = 86_400
MAKE = {"tool": "Bash", "tool_input": {"command": "make"}}
ASKED = ("needs_you", 3, "permission: Bash make")


def ms(at_s):
    return 1_800_000_000_000 + round(1000 * at_s)


def event(name, at_s, session="s", agent="claude", **more):
    return HookEvent(agent, name, session, ms(at_s), **{"cwd": "/srv/shop", "process": ProcessKey(7, 1), **more})


def pending(call_id, at_s, tool="Bash"):
    return (PendingCall(call_id, tool, "make", ms(at_s), False, False, False, None),)


class Rows(list):
    """A journal in memory."""

    def record(self, name, **fields):
        self.append(Entry(0, name, fields, len(self)))

    def latest(self, name, **_):
        return [row for row in reversed(self) if row.event == name]

    def told(self):
        return [f"{row.event.removeprefix('session.')} {row.fields['status']}" for row in self]


class Machine:
    """One session's evidence; each step returns status, time and the request or call."""

    def __init__(self, agent="claude"):
        self.key, self.rows, self.stored = (agent, "s"), Rows(), None
        self.start(0)

    def start(self, at_s):
        self.listing = Listing(PRICES, lambda text: text.replace("hunter2", "[secret]"), 24)
        self.listing.guard.expected_ms = {self.key[0]: ms(at_s)}
        self.history = SessionHistory(self.rows, ms(at_s))
        if self.stored:
            self.listing.keep(self.stored)
        for key, recalled in self.history.recalled().items():
            self.listing.recall(key, recalled)

    def hook(self, name, at_s, **more):
        self.listing.observe(event(name, at_s, agent=self.key[0], **more))
        return self.at(at_s)

    def file(self, kind, at_s, subagents=(), **more):
        seen = TranscriptState(event=kind, event_ms=ms(at_s), turns=1, **more)
        self.stored = StoredSession(*self.key, seen, (), ms(at_s), 0, 0, False, subagents)
        self.listing.keep(self.stored)
        return self.at(at_s)

    def process(self, at_s, word=None, state="alive", **more):
        self.listing.begin_check()
        self.listing.note_running(
            {self.key: (Life(state, word=word, **{"word_ms": ms(at_s), "pid": 7, **more}), None)}, ms(at_s)
        )
        return self.at(at_s)

    def at(self, at_s):
        self.listing.note_edits((edit for edit, _ in self.listing.recent_edits(ms(at_s))), ms(at_s))
        self.listing.update({}, ms(at_s))
        self.history.record(self.listing.listed(), ms(at_s))
        self.body = body = next((state.body for state in self.listing.listed() if state.body.session == "s"), None)
        return body and (body.status, (body.since_ms - ms(0)) / 1000, body.waiting_for or body.doing)

    def health(self, at_s):
        self.at(at_s)
        return self.body.health


def asking(agent="claude"):
    machine = Machine(agent)
    assert machine.hook("SessionStart", 1) == ("your_turn" if agent == "claude" else "working", 1, None)
    assert machine.hook("UserPromptSubmit", 1, text="use hunter2") == ("working", 1, None)
    assert machine.hook("PreToolUse", 2, call_id="a", **MAKE) == ("working", 1, "Bash make")
    assert machine.hook("PermissionRequest", 3, **MAKE) == ASKED
    return machine


def test_a_session_is_known_from_its_hooks_alone():
    machine = asking()
    assert machine.hook("Notification", 9, reason="permission_prompt") == ASKED
    assert machine.hook("PostToolUse", 10, call_id="a", **MAKE) == ("working", 10, None)
    assert machine.hook("SessionStart", 11, reason="compact") == ("working", 10, None)
    assert machine.hook("Stop", 12, text="it is hunter2") == ("your_turn", 12, None)
    assert (machine.body.source, machine.body.title, machine.body.last_words) == (
        "hook",
        "use [secret]",
        "it is [secret]",
    )
    assert machine.hook("SessionEnd", 13) == machine.process(14, state="gone") == ("ended", 13, None)
    assert machine.body.health == ()
    statuses = [f"status {word}" for word in ("your_turn", "working", "needs_you", "working", "your_turn")]
    assert machine.rows.told() == ["started your_turn", *statuses, "ended ended"]


def test_a_last_question_waits_until_any_prompt():
    machine = asking()
    machine.hook("Stop", 4, text="Done. " * 300 + "**Drop hunter2?**")
    assert machine.body.asks
    assert machine.listing.listed()[0].said.endswith(" Done. **Drop [secret]?**")
    assert b"Drop" not in encode_body(machine.body)
    machine.hook("UserPromptSubmit", 5, text="no")
    assert not machine.body.asks
    machine.process(6, "idle")
    assert (machine.body.status, machine.body.asks) == ("your_turn", False)
    machine.hook("Stop", 7, text="Drop it?", interactive=False)
    assert not machine.body.asks


def test_the_end_of_a_message_that_the_hook_has_cut_comes_from_the_transcript():
    machine = asking()
    machine.hook("Stop", 4, text="Why? " * 819 + "?")
    assert not machine.body.asks
    machine.file("ended", 4, said="Drop it?")
    assert machine.body.asks


def test_answers_that_fire_no_hook():
    assert asking().process(4, "busy", word_ms=ms(1)) == asking().process(4, "waiting") == ASKED
    assert asking().process(5, "busy") == ("working", 5, "Bash make")
    assert asking().process(5, "idle") == asking().file("interrupted", 5) == ("your_turn", 5, None)
    assert asking().file("results", 5) == ("working", 5, None)
    assert asking("codex").process(6, commands={MAIN: ms(5)}) == ("working", 5, "Bash make")
    assert asking("codex").process(6, commands={"another session": ms(5), MAIN: ms(2)}) == ASKED


def test_a_turn_after_a_no_has_its_own_time():
    machine = asking()
    machine.process(5, "idle")
    assert machine.hook("UserPromptSubmit", 60) == ("working", 60, None)


def test_events_count_after_the_clock_was_set_back():
    machine = asking()
    machine.at(-3_600)
    assert machine.hook("Stop", -3_599) == ("your_turn", -3_599, None)


def test_a_dialog_stands_while_other_calls_and_subagents_go_on():
    machine = asking()
    for more in ({"tool": "Read"}, {"subagent": "x", "subagent_type": "Explore", **MAKE}):
        assert (
            machine.hook("PreToolUse", 4, call_id="b", **more)
            == machine.hook("PostToolUse", 5, call_id="b", **more)
            == ASKED
        )
    assert machine.file("results", 6, pending=pending("a", 1.9)) == ASKED


def test_newer_files_make_up_for_lost_events_and_the_time_does_not_jump():
    machine = asking()
    assert (
        machine.file("reply", 5, final=True)
        == machine.hook("Stop", 5.1)
        == machine.process(5.2, "idle")
        == ("your_turn", 5, None)
    )
    assert machine.process(8, "busy") == machine.file("results", 60, turn_ms=ms(8)) == ("working", 8, None)
    assert machine.process(70, "waiting", waiting_for="dialog open") == ("needs_you", 70, "dialog open")


@pytest.mark.parametrize(("at_prompt", "health"), [(True, ()), (False, ("died",))])
def test_an_agent_that_is_closed_at_a_prompt_has_not_died(at_prompt, health):
    claude, codex = asking(), asking("codex")
    for machine in () if at_prompt else (claude, codex):
        machine.hook("PostToolUse", 4, call_id="a", **MAKE)
    assert (claude.hook("SessionEnd", 5, reason="other")[0], claude.body.health) == ("ended", health)
    codex.listing.log(codex.key).close(ms(5))
    assert codex.at(5)[0] != "ended"
    assert (codex.process(6, state="gone")[0], codex.body.health) == ("ended", health)


def test_an_end_in_a_turn_is_a_death_and_a_resumed_session_lives():
    machine = asking()
    assert (machine.process(5, state="gone"), machine.body.health) == (("ended", 5, None), ("died",))
    assert machine.hook("PostToolUse", 4, call_id="a")[0] == "ended", "an event that comes late"
    assert (machine.hook("SessionStart", 9, reason="resume"), machine.body.health) == (("your_turn", 9, None), ())
    machine.hook("UserPromptSubmit", 10)
    machine.process(11, "idle")
    assert (machine.process(12, state="none"), machine.body.health) == (("ended", 12, None), ()), "closed after Esc"


def test_a_check_that_began_before_a_session_does_not_end_it():
    machine = Machine()
    machine.listing.begin_check()
    machine.hook("UserPromptSubmit", 1)
    machine.listing.note_running({}, ms(2))
    assert machine.at(2) == ("working", 1, None)


def test_a_failed_api_a_quota_retries_and_a_standstill_are_told_apart():
    machine = asking()
    assert (machine.hook("StopFailure", 4, reason="server_error")[0], machine.body.health) == (
        "your_turn",
        ("api_error",),
    )
    machine.hook("UserPromptSubmit", 5)
    throttle = "API Error: Server is temporarily limiting requests (not your usage limit)"
    assert machine.hook("StopFailure", 5.2, reason="rate_limit", text=throttle)[0] == "your_turn"
    assert machine.body.health == ("api_error",)
    machine.hook("UserPromptSubmit", 5.4)
    assert machine.hook("StopFailure", 6, reason="rate_limit", text="You've hit your limit") == ("limited", 6, None)
    machine.hook("UserPromptSubmit", 7)
    assert (machine.file("retry", 8), machine.body.health) == (("working", 7, None), ("retrying",))
    assert machine.process(400, children_known=True, quiet_since_ms=ms(9)) == ("stuck", 8, None)


def test_no_ghosts():
    machine = Machine()
    machine.hook("SessionStart", 0)
    machine.hook("SubagentStop", 1, subagent="internal")
    assert machine.body.subagents == ()
    assert machine.hook("SessionEnd", 2) is None
    assert machine.rows.told()[-1] == "ended ended"
    assert Machine().hook("PreCompact", 0, process=None) is None
    machine = Machine()
    assert machine.hook("UserPromptSubmit", 0, process=None)[0] == "working"
    assert machine.at(600)[0] == "ended"


def test_a_session_works_until_its_last_subagent_has_stopped_or_was_killed():
    for killed in (False, True):
        machine = Machine()
        machine.hook("UserPromptSubmit", 1)
        machine.hook("SubagentStart", 2, subagent="x", subagent_type="Explore")
        assert machine.hook("Stop", 3, background_tasks=1) == machine.process(3.1, "idle") == ("working", 1, None)
        if not killed:
            assert machine.hook("SubagentStop", 20, subagent="x") == ("working", 1, None), "its result may begin a turn"
        machine.process(20, "idle")
        assert machine.at(23) == ("your_turn", 20, None)
        assert [(sub.kind, sub.status) for sub in machine.body.subagents] == [("Explore", "ended")]


def test_subagents_follow_their_parents_and_a_record_keeps_those_that_run():
    def sub(name, parent, *, ended):
        return StoredSubagent(name, parent, "k" * 99, "t" * 99, TranscriptState(event="prompt", event_ms=ms(1)), ended)

    chain = [sub("a", "b", ended=False), sub("b", "c", ended=True), sub("c", None, ended=True)]
    machine = asking()
    machine.file("prompt", 1, (*(sub(f"z{n}", f"z{n ^ 1}", ended=True) for n in range(50)), *chain))
    data = encode_body(machine.body)
    sent = body_untrusted(data)
    assert len(data) <= BODY_BYTES_MAX
    assert [sub.id for sub in sent.subagents[:3]] == ["c", "b", "a"]
    assert len(sent.subagents) + sent.subagents_omitted == 53


def test_a_restart_keeps_times_and_reasons_and_repeats_no_row():
    machine = asking("codex")
    machine.file("reply", 3, pending=pending("script", 1.9))
    told = machine.rows.told()
    machine.start(4)
    assert machine.process(4) == machine.process(51) == ASKED
    for at_s in (60, 70):
        machine.start(at_s)
        assert (machine.process(at_s, state="none"), machine.body.health) == (("ended", 3, None), ("died",))
    assert machine.rows.told() == [*told, "ended ended"]


def test_a_first_scan_writes_no_rows_about_the_past():
    machine = Machine()
    machine.file("prompt", -5)
    assert machine.at(900)[0] == "ended"
    assert machine.rows == []


def test_a_session_that_ended_since_the_last_look_stays_listed():
    machine = asking()
    machine.listing.kept_since_ms = ms(DAY_S)
    assert machine.process(2 * DAY_S, state="gone") == machine.at(4 * DAY_S) == ("ended", 2 * DAY_S, None)
    assert machine.body.overdue
    machine.listing.kept_since_ms = ms(3 * DAY_S)
    assert machine.at(4 * DAY_S) is None


@pytest.mark.parametrize(
    ("path", "at_s", "pid", "found"),
    [("./a", 600, 8, True), ("a", 602, 8, False), ("b", 5, 8, False), ("a", 5, 7, False)],
)
def test_two_sessions_that_edit_one_file_have_a_conflict(path, at_s, pid, found):
    machine = Machine()
    machine.hook("PostToolUse", 1, tool="Edit", tool_input={"file_path": "/srv/shop/a"})
    machine.hook(
        "PostToolUse", at_s, session="t", process=ProcessKey(pid, 1), tool="Write", tool_input={"file_path": path}
    )
    assert [state.body.health for state in machine.listing.listed()] == [("conflict",) * found] * 2
    assert machine.health(at_s + 601) == ()


@pytest.mark.parametrize(("sandboxed", "health"), [(False, ("conflict",)), (True, ())])
def test_one_path_in_two_sandboxes_is_two_files(sandboxed: bool, health: tuple[str, ...]):
    machine = Machine()
    machine.file("ended", 2, edits=(Edit("/srv/shop/a", ms(1)),))
    first = replace(machine.stored, sandboxed=sandboxed)
    second = replace(first, session="other", seen=replace(first.seen, edits=(Edit("/srv/shop/a", ms(2)),)))
    machine.listing.keep(first)
    machine.listing.keep(second)
    assert machine.health(3) == health


def test_a_fork_has_no_conflict_over_the_edits_that_it_copied():
    machine = Machine()
    machine.file("ended", 2, edits=(Edit("/srv/shop/a", ms(1)),))
    machine.listing.keep(replace(machine.stored, session="fork"))
    machine.hook("SessionStart", 3, session="fork")
    assert machine.body.health == ()


def test_a_call_without_its_hook_marks_the_session_until_it_starts_anew():
    machine = asking()
    machine.file("results", 5, finished=(FinishedCall("b", "Bash", ms(4), ms(5), True),))
    assert machine.health(6) == ("unguarded",)
    machine.file("ended", 7)
    machine.hook("PreToolUse", 8, call_id="c", **MAKE)
    machine.start(9)
    machine.process(9, "busy")
    assert machine.body.health == ("unguarded",)
    machine.hook("SessionStart", 10, reason="resume")
    assert machine.body.health == ()


def test_a_marked_session_is_guarded_again_from_its_next_checked_call_until_one_is_missed():
    machine = asking()
    machine.file("results", 5, finished=(FinishedCall("b", "Bash", ms(4), ms(5), True),))
    assert (machine.health(6), machine.body.guarded_again) == (("unguarded",), False)
    machine.hook("PreToolUse", 8, call_id="c", **MAKE)
    assert (machine.health(9), machine.body.guarded_again) == (("unguarded",), True)
    machine.file("results", 11, finished=(FinishedCall("d", "Bash", ms(10), ms(11), True),))
    assert (machine.health(12), machine.body.guarded_again) == (("unguarded",), False)


def test_a_call_that_still_runs_is_marked_too():
    machine = Machine()
    machine.file("reply", 1, pending=pending("a", 1))
    machine.process(3, "busy")
    assert machine.health(4) == (), "it may be queued"
    machine.process(4, "busy", newest_child_ms=ms(1.1))
    assert machine.health(5) == ("unguarded",)


@pytest.mark.parametrize(
    "cause", ["heard", "forgotten", "late", "invalid", "node down", "no hooks", "no hook for the tool"]
)
def test_no_session_is_marked_falsely(cause):
    machine = asking("codex")
    call = FinishedCall(
        "a" if cause == "heard" else "b",
        "update_plan" if "tool" in cause else "exec_command",
        ms(4),
        ms(5),
        cause != "invalid",
    )
    if cause == "forgotten":
        for call_id in ("b", *map(str, range(HEARD_MAX))):
            machine.listing.guard.hear(machine.key, call_id, ms(4.1))
    if cause == "node down":
        machine.start(4.5)
    if cause == "no hooks":
        machine.listing.guard.expected_ms = {}
    machine.file("results", 5, finished=(call,))
    assert machine.body.health == ()
    if cause == "late":
        machine.hook("PreToolUse", 4.1, call_id="b", **MAKE)
    assert machine.health(30) == ()


_TEXT = st.sampled_from(["", "a", "\x1b", "\U0001f41d" * 128])
_EVENT = st.builds(
    event,
    st.sampled_from([*hook_of("claude").events, "Interrupt"]),
    st.integers(0, 50),
    tool=_TEXT,
    call_id=_TEXT,
    subagent=_TEXT,
    text=_TEXT,
    cwd=_TEXT,
    reason=st.sampled_from(["", "compact", "interrupt", "permission_prompt", "idle_prompt", "rate_limit"]),
)


@settings(max_examples=60)
@given(st.lists(_EVENT, min_size=1, max_size=12, unique_by=lambda one: one.at_ms))
def test_any_events_in_any_order_give_one_state_that_can_be_published(events):
    machine, ordered = Machine(), HookLog()
    for one in sorted(events, key=lambda one: one.at_ms):
        ordered.observe(one, str)
    for one in events:
        machine.listing.observe(one)
        assert machine.at(60) is None or body_untrusted(encode_body(machine.body)).status in STATUSES
    assert machine.listing.log(machine.key).state == ordered.state


def test_sessions_and_subagents_from_hooks_are_bounded():
    machine = Machine()
    for number in range(KEPT_MAX + 5):
        machine.listing.observe(event("UserPromptSubmit", 1, session=f"s{number}"))
    for number in range(2 * ACTORS_MAX):
        machine.listing.observe(event("SubagentStart", 2, subagent=f"x{number}"))
    assert len(machine.listing.begin_check()) == KEPT_MAX
    assert len(machine.listing.log(machine.key).state.actors) == ACTORS_MAX


def test_a_notification_after_a_restart_keeps_the_command_and_the_time_of_its_dialog():
    machine = asking()
    machine.file("reply", 2, pending=pending("a", 2))
    machine.start(5)
    before = machine.process(5, "waiting", word_ms=ms(3), waiting_for="permission")
    assert (
        machine.hook("Notification", 9, reason="permission_prompt", text="Claude needs your permission")
        == before
        == ASKED
    )


def test_the_end_of_a_call_without_id_and_input_is_found_by_its_tool():
    assert asking().hook("PostToolUse", 4, tool="Bash") == ("working", 4, None)


def test_a_session_without_a_transcript_outlasts_a_restart_unless_it_was_never_used():
    used, unused = asking(), Machine()
    used.hook("PostToolUse", 3.5, call_id="a", **MAKE)
    used.hook("SessionEnd", 4)
    unused.hook("SessionStart", 1)
    for at_s in (10, 20):
        used.start(at_s)
        unused.start(at_s)
        assert (used.at(at_s), used.body.health, unused.at(at_s)) == (("ended", 4, None), ("died",), None)
    assert used.rows.told().count("ended ended") == 1


def test_a_dialog_that_the_status_file_shows_before_its_hook_keeps_its_time():
    machine = Machine()
    machine.hook("PreToolUse", 2, call_id="a", **MAKE)
    machine.process(3, "waiting", word_ms=ms(3), waiting_for="permission")
    assert machine.hook("PermissionRequest", 4, **MAKE) == machine.process(5, "waiting", word_ms=ms(3)) == ASKED


def test_a_notification_that_comes_after_the_end_of_its_call_is_no_dialog():
    machine = asking()
    assert machine.hook("PostToolUse", 10, call_id="a", **MAKE) == machine.hook(
        "Notification", 11, reason="permission_prompt"
    )


def test_a_session_works_while_a_command_runs_in_the_background_and_takes_prompts():
    machine, running = Machine(), ("working", 1, "in the background: make [secret]")
    machine.hook("UserPromptSubmit", 1)
    assert machine.hook("Stop", 2, background_command="make hunter2") == running
    assert machine.process(2.1, "idle", background=True) == running
    assert machine.process(900, "idle", background=True, children_known=True, quiet_since_ms=ms(3)) == running
    assert (machine.body.turn_status, [one.in_turn for one in machine.listing.running()]) == ("your_turn", [False])
    assert machine.process(901, "idle") == ("your_turn", 901, None), "the user has ended the command"
    codex = Machine("codex")
    codex.hook("UserPromptSubmit", 1)
    codex.hook("Stop", 2)
    assert codex.process(3, commands={"another session": ms(1)})[0] == "your_turn"
    assert codex.process(4, commands={MAIN: ms(1)})[::2] == ("working", "in the background: a command")


def test_a_session_works_until_all_hooks_of_its_stop_have_let_it_go():
    claude, codex = Machine(), Machine("codex")
    for machine in (claude, codex):
        machine.hook("UserPromptSubmit", 1)
    claude.process(1.1, "busy")
    codex.file("reply", 1.5)
    assert claude.hook("Stop", 2) == codex.hook("Stop", 2) == claude.at(60) == codex.at(60) == ("working", 1, None)
    assert claude.process(61, "idle")[0] == codex.file("ended", 61)[0] == "your_turn"


def test_a_script_ends_without_a_turn_of_its_user_and_an_editors_session_gets_one():
    script, editor = Machine(), Machine()
    for machine in (script, editor):
        machine.hook("SessionStart", 1, interactive=False)
        machine.hook("Stop", 2, interactive=False)
    script.hook("SessionEnd", 3)
    assert "your_turn" not in " ".join(script.rows.told())
    assert editor.at(7) == ("your_turn", 2, None)


def test_a_session_is_only_opened_until_its_next_turn():
    machine = Machine()
    machine.file("ended", 1)
    assert (machine.hook("SessionStart", 50, reason="resume")[0], machine.body.opened) == ("your_turn", True)
    machine.hook("UserPromptSubmit", 51)
    assert (machine.hook("Stop", 52)[0], machine.body.opened) == ("your_turn", False)


def test_the_size_of_the_context_is_the_stated_one_or_unknown():
    machine, model = Machine(), "claude-sonnet-4-6"

    def used_pct(requested):
        machine.file("ended", 1, model=model, requested=requested, context_tokens=160_000)
        return machine.body.context_pct

    assert [used_pct(requested) for requested in (None, model, f"{model}[1m]")] == [None, 80, 16]
    machine.hook("Stop", 2, model=model, window_tokens=400_000)
    assert [used_pct(requested) for requested in (model, f"{model}[1m]")] == [40, 16]


@pytest.mark.parametrize("calls", [(), pending("c", 2)], ids=["thinking", "in a call"])
def test_a_codex_that_is_resumed_after_it_died_in_a_turn_is_idle(calls):
    machine = Machine("codex")
    machine.process(0, started_ms=ms(0), terminal_pid=7)
    machine.hook("UserPromptSubmit", 1)
    assert machine.file("prompt", 2, pending=calls)[0] == "working"
    assert machine.process(5, state="gone")[0] == "ended"
    assert machine.process(10, started_ms=ms(9), pid=8, terminal_pid=8) == ("your_turn", 9, None)
    assert machine.hook("UserPromptSubmit", 11)[0] == "working"


def test_a_command_keeps_its_session_working_across_clear_and_compact():
    machine, running = Machine(), "in the background: make"
    machine.hook("Stop", 1, session="old", background_command="make")
    machine.hook("SessionEnd", 2, session="old", reason="clear")
    assert machine.hook("SessionStart", 3, reason="clear") == ("working", 3, running)
    assert machine.hook("PreCompact", 4, reason="manual") == ("working", 3, None)
    assert machine.hook("PostCompact", 5, reason="manual") == ("working", 3, running)
    assert machine.process(6, "idle")[0] == "your_turn"


def test_a_command_that_a_sub_agent_left_keeps_its_session_working():
    machine = Machine("codex")
    machine.hook("SubagentStart", 1, subagent="part", subagent_type="default")
    machine.hook("SubagentStop", 2, subagent="part", subagent_type="default")
    machine.hook("Stop", 3)
    assert machine.process(4, commands={"part": ms(1)})[0] == "working"
    assert machine.process(5, commands={"of another session": ms(1)})[0] == "your_turn"
