"""What is neither kept nor followed of the things that transcripts and hooks report."""

from __future__ import annotations

from contextlib import closing
from functools import partial
from pathlib import Path
from types import SimpleNamespace

from hive.redaction.redact import redact
from mesh.base.db import Database
from node.base.agents.transcript import ToolCall
from node.base.messages.sessions import TurnPart
from node.hooks.event import HookEvent
from node.sessions.shared_home import SharedFolder, SharedHome
from node.sessions.show.turns import _with_call
from node.sessions.status.hook_state import _signal_of
from node.sessions.transcripts import failures_and_corrections as observations
from node.sessions.transcripts import lineage, store
from node.sessions.transcripts.failures_and_corrections import NOTE_TOOL, Origin, Stored
from node.sessions.transcripts.sandbox_home import read_home
from tests.support.fakes.secrets import CANARY, SHAPES
from tests.support.fakes.transcripts import Claude


def test_a_hooks_texts_are_kept_without_secrets():
    text = f"PGPASSWORD={CANARY} psql"
    event = HookEvent("claude", "Stop", "s", 0, text=text, wake_ups=(text,), background_command=text)
    kept = str(_signal_of(event, redact))
    assert ("psql" in kept, CANARY in kept) == (True, False)


def test_no_file_that_a_sandboxs_transcript_names_is_read(monkeypatch):
    base = SimpleNamespace(is_rewind=False, end_bytes=9)
    monkeypatch.setattr(lineage, "_base_of", lambda agent, path: base if path == "fork" else None)
    monkeypatch.setattr(lineage, "_find", lambda _: "/outside")
    assert lineage.read_lineage("codex", ["fork"], in_sandbox=False).inherited == [("/outside", 9)]
    assert not lineage.read_lineage("codex", ["fork"], in_sandbox=True).inherited


def test_a_lesson_names_no_file_outside_its_project():
    assert Origin("claude", "s", "shop", "/shop")._inside(["/shop/a.py", "/srv/diary"]) == ["a.py"]


async def test_a_phones_words_and_forgotten_lessons_leave_no_text(tmp_path: Path):
    def texts() -> list[str]:
        return [text for (text,) in database.reader.execute("SELECT text FROM sightings WHERE text != ''")]

    by_phone = Stored(b"1", b"topic", "", "shop", 20, "claude", "muted", tool=NOTE_TOOL, pattern="p", text="phone")
    typed = by_phone._replace(source=b"2", session="other", text="typed")
    with closing(Database(tmp_path / "sessions.db", store.SCHEMA, durable=False)) as database:
        await database.write(partial(observations.mute_corrections, "claude", "muted", 10))
        await database.write(observations.put_observations, [by_phone, typed])
        assert texts() == ["typed"]
        await database.write(observations.erase_topics, {b"topic": None})
        assert texts() == []


def test_the_diff_of_an_edit_shows_no_line_from_the_middle_of_a_private_key():
    def key(line: str) -> str:
        lines = ["-----BEGIN RSA " + "PRIVATE KEY-----", *["QUJD" * 3] * 9, line, *["QUJD" * 3] * 9]
        return "\n".join([*lines, "-----END RSA " + "PRIVATE KEY-----"])

    edit = {"file_path": "a", "old_string": key("oldPart"), "new_string": key("newPart")}
    call = ToolCall("c", "Edit", "a", edits=("a",), input=edit)
    assert "Part" not in (_with_call(TurnPart(True, "", "", 0, "", ""), call, None, {}, redact).diff or "")
    call = ToolCall("c", "MultiEdit", "a", edits=("a",), input={"edits": [edit, {"new_string": "x = 2"}]})
    diff = _with_call(TurnPart(True, "", "", 0, "", ""), call, None, {}, redact).diff
    assert ("+x = 2" in diff, "Part" in diff) == (True, False)


def test_a_session_of_another_machine_in_a_shared_home_is_neither_counted_nor_learned_from(tmp_path: Path):
    position = SimpleNamespace(path=f"{tmp_path}/s.jsonl", agent="claude", session="s", last_ms=1)
    reading = store.FileReading(position, False, (SimpleNamespace(message_id="m"),), ("a decision",))
    for owner, counted_elsewhere, decisions in (("mini", set(), ("a decision",)), ("laptop", {"m"}, ())):
        home = SharedHome(None, {})
        home._shared = [SharedFolder(str(tmp_path), str(tmp_path), "mini", owner)]
        [own] = home.own_parts([reading], 0)
        assert (own.counted_elsewhere, own.decisions) == (counted_elsewhere, decisions)


def test_the_last_words_of_a_transcript_are_stored_without_secrets(tmp_path: Path):
    made = Claude("s")
    made.reply(text=f"I ran PGPASSWORD={CANARY} psql")
    made.write(tmp_path / "home/.claude")
    [reading], _, _ = read_home("claude", tmp_path / "home", "shop", {})
    assert "psql" in reading.position.state.last_words
    assert CANARY not in str(reading.position.state)


def test_a_lesson_names_no_file_and_no_project_by_a_secret():
    assert Origin("claude", "s", "shop", "/shop")._inside(["/shop/a.py", f"/shop/{SHAPES[0]}.txt"]) == ["a.py"]
    project = observations.redacted_project(f"shop-{SHAPES[0]}")
    assert (project.startswith("shop-"), SHAPES[0] in project) == (True, False)
