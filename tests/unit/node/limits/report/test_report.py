"""Absences, and the items of a report."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

from node.base.journal.store import Entry
from node.base.messages.report import Attendance, ReportRequest, Span
from node.limits.budgets.feature import BUDGETS
from node.limits.report.absence import DEFAULT_MS, joined, reported, start_ms, unreported_since_ms
from node.limits.report.attendance_file import AttendanceFile
from node.limits.report.handlers import ReportHandler
from node.limits.report.items import ItemSources, items_of
from tests.fuzz.targets.share import BODY
from tests.support.fakes.desks import Desk, returning
from tests.support.fakes.secrets import CANARY

MINUTE, HOUR = 60_000, 3_600_000


def present(*hours):
    return Attendance(tuple(Span(int(first * HOUR), int(last * HOUR)) for first, last in hours))


def test_an_absence_is_told_once_even_after_work_and_a_further_break():
    known = present((1, 2), (10, 12))
    assert unreported_since_ms(known, 13 * HOUR) == 2 * HOUR
    known = reported(known, 13 * HOUR)
    assert unreported_since_ms(known, 13 * HOUR + MINUTE) is None
    assert start_ms(reported(known, 13 * HOUR + MINUTE), 13 * HOUR + MINUTE) == 2 * HOUR
    assert unreported_since_ms(known, 15 * HOUR) == 13 * HOUR


def test_work_on_another_machine_is_no_absence():
    assert unreported_since_ms(joined([present((1, 2)), present((2.2, 9.9))], 10 * HOUR), 10 * HOUR) is None


def test_a_short_visit_to_another_machine_during_long_work_makes_no_absence():
    assert unreported_since_ms(joined([present((1, 9.9)), present((2, 3))], 10 * HOUR), 10 * HOUR) is None


def test_a_new_machine_and_a_wrong_clock_make_no_absence_and_hide_none():
    assert unreported_since_ms(Attendance(), 99 * HOUR) is None
    assert start_ms(reported(Attendance(), 99 * HOUR), 99 * HOUR) == 99 * HOUR - DEFAULT_MS
    ahead = Attendance((Span(0, 900 * HOUR),), 900 * HOUR, 0)
    assert unreported_since_ms(joined([present((1, 2)), ahead], 10 * HOUR), 10 * HOUR) == 2 * HOUR


async def test_signs_outlive_the_node_and_a_damaged_file_counts_as_none(tmp_path):
    path = tmp_path / "attendance.json"
    file = AttendanceFile(str(path), lambda: HOUR)
    file.note_sign()
    await file.flush()
    assert AttendanceFile(str(path), lambda: HOUR).known == present((1, 1))
    path.write_bytes(path.read_bytes()[:-3])
    assert AttendanceFile(str(path), lambda: HOUR).known == Attendance()


def test_sessions_and_brakes_say_why_they_stopped():
    events = [
        ("session.status", {"session": "a", "status": "working"}),
        ("session.status", {"session": "a", "status": "your_turn"}),
        ("session.ended", {"session": "b", "status": "ended", "health": ["died"]}),
        ("session.ended", {"session": "only closed", "status": "ended"}),
        ("session.paused", {"session": "c", "reason": "limit\x1b usd=5"}),
        ("session.status", {"session": "c", "status": "your_turn"}),
        ("hold.on", {}),
        ("hold.off", {}),
        ("inbox.expired", {"session": "d", "reason": "timed_out", "command": "make"}),
        ("inbox.expired", {"session": "d", "reason": "withdrawn"}),
    ]
    items = items_of(
        [Entry(at, *event) for at, event in enumerate(events)], ItemSources({}, lambda _: None, str, str, str)
    )
    assert [(item.session, item.why) for item in items] == [
        ("a", ""),
        ("b", "its process died"),
        ("c", "paused: limit usd=5"),
        ("d", "nobody answered in time: make"),
    ]


def test_a_session_that_has_left_a_server_running_is_done():
    rows = [Entry(1, "session.status", {"session": "a", "status": "working"})]
    for background, wanted in ((False, []), (True, [("a", "")])):
        sessions = {"a": replace(BODY, status="working", background=background, last_words="It runs.")}
        items = items_of(rows, ItemSources(sessions, lambda _: None, str, str, str))
        assert [(item.session, item.why) for item in items] == wanted


def test_a_session_that_was_ended_at_its_prompt_is_not_done():
    statuses = {"at a prompt": "needs_you", "interrupted before": "your_turn", "finished": "working"}
    rows = []
    for session, last in statuses.items():
        rows += [Entry(1, "session.status", {"session": session, "status": word}) for word in ("working", last)]
        rows.append(Entry(2, "session.ended", {"session": session, "status": "ended"}))
    sources = ItemSources({}, lambda _: None, str, str, str, in_turn={"at a prompt", "interrupted before"})
    assert [item.session for item in items_of(rows, sources) if item.why] == ["at a prompt"]


def test_a_held_session_is_told_once_and_only_by_its_machine():
    held = [Entry(1, "hold.on", {"session": "a"}), Entry(2, "session.paused", {"session": "a", "source": "hold"})]
    sources = ItemSources({}, lambda _: None, str, str, str)
    assert items_of(held, sources) == []
    here = Entry(0, "session.status", {"session": "a", "status": "working"})
    assert [item.why for item in items_of([here, *held], sources)] == ["paused"]


async def test_a_report_tells_why_a_session_stopped_without_its_secret(desk: Desk):
    row = Entry(1, "session.paused", {"session": "a", "reason": f"a leak of password={CANARY}"})
    desk.node.journal = SimpleNamespace(
        flush=returning(), latest=lambda event, **_: [row] * (event == "session.paused"), warnings=list
    )
    desk.node.services[BUDGETS] = SimpleNamespace(holds=lambda *_: False)
    desk.tasks.machine_name, desk.tasks.results = str, SimpleNamespace(applied_in=str)
    item, _ = await ReportHandler.answer(SimpleNamespace(node=desk.node, _task=lambda _: None), ReportRequest(0))
    assert ("a leak of" in item.why, CANARY in item.why) == (True, False)
