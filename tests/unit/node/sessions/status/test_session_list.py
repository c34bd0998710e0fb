from dataclasses import replace

import pytest

from node.base.agents.pricing import PRICES
from node.base.agents.transcript import ProcessNote
from node.hooks.event import HookEvent
from node.sessions.status.conflicts_and_unguarded import FileEdit
from node.sessions.status.session_list import HOUR_MS, KEPT_MAX, Listing
from node.sessions.status.status_rules import UNKNOWN_MS, Life
from node.sessions.transcripts.store import StoredSession
from node.sessions.transcripts.transcript_state import TranscriptState
from node.sessions.transcripts.workspace import Workspace

NOW = 100 * HOUR_MS
KEY = ("claude", "s")
SEEN = TranscriptState(cwd="/srv/demo", branch="old", event="prompt", event_ms=NOW, turns=1)
NOTE = ProcessNote(7, "s", "/srv/demo", "1", None, True, "busy", None, NOW, NOW, "my name", True)


def kept(session="s", *, last_ms=NOW, seen=SEEN):
    return StoredSession("claude", session, seen, (), last_ms, 0, 0, False)


def made(*sessions):
    redacted = []
    listing = Listing(PRICES, lambda text: redacted.append(text) or text, 24)
    for session in sessions:
        listing.keep(session)
    return listing, redacted


def words(listing):
    return [state.body.status for state in listing.listed()]


def test_the_status_changes_with_time_alone():
    listing, _ = made(kept())
    assert listing.update({}, NOW)
    assert words(listing) == ["unknown"]
    assert not listing.update({}, NOW + 1)
    assert listing.update({}, NOW + UNKNOWN_MS)
    assert words(listing) == ["ended"]


def test_a_session_leaves_the_list_after_its_hours():
    listing, _ = made(kept())
    listing.update({}, NOW)
    assert listing.update({}, NOW + 24 * HOUR_MS + 1)
    assert listing.listed() == []
    assert not listing.knows(KEY)


def test_a_running_session_stays_in_the_list():
    listing, _ = made(kept())
    listing.note_running({KEY: (Life("alive", word="idle"), None)}, NOW)
    listing.update({}, NOW + 99 * HOUR_MS)
    assert words(listing) == ["your_turn"]


def test_a_session_ends_as_soon_as_its_process_disappears():
    listing, _ = made(kept())
    listing.note_running({KEY: (Life("alive", word="busy"), NOTE)}, NOW)
    listing.update({}, NOW)
    assert words(listing) == ["working"]
    listing.note_running({}, NOW + 5)
    listing.update({}, NOW + 5)
    state = listing.listed()[0]
    assert (state.body.status, state.body.since_ms, state.body.health) == ("ended", NOW + 5, ("died",))
    listing.note_running({KEY: (Life("alive", word="idle"), None)}, NOW + 9)
    listing.update({}, NOW + 9)
    assert words(listing) == ["your_turn"]


def test_a_process_without_a_transcript_is_a_session():
    listing, _ = made()
    listing.note_running({KEY: (Life("alive", word="idle"), NOTE)}, NOW)
    listing.update({"/srv/demo": Workspace("demo", None)}, NOW)
    state = listing.listed()[0]
    assert (state.body.status, state.body.cwd, state.body.title, state.body.project) == (
        "your_turn",
        "/srv/demo",
        "my name",
        "demo",
    )


def test_a_derived_name_is_no_title():
    listing, _ = made(kept())
    listing.note_running({KEY: (Life("alive"), replace(NOTE, named=False))}, NOW)
    listing.update({}, NOW)
    assert listing.listed()[0].body.title is None


def test_the_branch_of_a_living_session_is_the_one_checked_out_now():
    places = {"/srv/demo": Workspace("shop", "new")}
    listing, _ = made(kept())
    listing.update(places, NOW)
    assert (listing.listed()[0].body.branch, listing.listed()[0].body.project) == ("old", "shop")
    listing.note_running({KEY: (Life("alive"), None)}, NOW)
    listing.update(places, NOW)
    assert listing.listed()[0].body.branch == "new"
    assert listing.living_folders() == {"/srv/demo"}


def test_a_state_is_built_anew_only_when_something_changed():
    listing, redacted = made(kept())
    listing.update({}, NOW)
    before = len(redacted)
    assert before
    listing.update({}, NOW + 1)
    assert len(redacted) == before


def test_the_sessions_in_memory_are_limited_and_running_ones_stay():
    listing, _ = made(*(kept(f"s-{index}", last_ms=NOW + index) for index in range(KEPT_MAX + 10)))
    listing.note_running({("claude", "s-0"): (Life("alive"), None)}, NOW)
    listing.update({}, NOW + KEPT_MAX + 10)
    assert sum(listing.knows(("claude", f"s-{index}")) for index in range(KEPT_MAX + 10)) == KEPT_MAX
    assert listing.knows(("claude", "s-0"))
    assert not listing.knows(("claude", "s-1"))


@pytest.mark.parametrize("change", ["transcript", "process", "name", "branch", "conflict"])
def test_a_resting_session_shows_a_change_in_the_next_update(change):
    listing, _ = made(kept())
    life, places, now_ms = Life("alive", word="idle"), {"/srv/demo": Workspace("demo", "main")}, NOW + HOUR_MS
    for _ in range(2):
        listing.note_running({KEY: (life, NOTE)}, now_ms)
        listing.update(places, now_ms)
    assert listing.resting == {KEY}
    {
        "transcript": lambda: listing.keep(kept(last_ms=now_ms)),
        "process": lambda: listing.note_running({}, now_ms),
        "name": lambda: listing.note_running({KEY: (life, None)}, now_ms),
        "branch": lambda: places.update({"/srv/demo": Workspace("demo", "other")}),
        "conflict": lambda: listing.note_edits([FileEdit("/a", now_ms, ("claude", one), one) for one in "st"], now_ms),
    }[change]()
    assert listing.update(places, now_ms)
    assert not listing.resting


@pytest.mark.parametrize(("agent", "goes_on"), [("codex", True), ("claude", False)])
def test_only_codex_is_loaded_again_after_its_end_without_a_hook(agent, goes_on):
    stored = StoredSession(agent, "s", replace(SEEN, last_ms=NOW), (), NOW, 0, 0, False)
    listing, _ = made(stored)
    listing.observe(HookEvent(agent, "SessionEnd", "s", NOW + 1))
    assert listing.evidence((agent, "s")).hooks.ended_ms == NOW + 1
    listing.keep(StoredSession(agent, "s", replace(SEEN, last_ms=NOW + 5), (), NOW + 5, 0, 0, False))
    assert (listing.evidence((agent, "s")).hooks.ended_ms is None) == goes_on
