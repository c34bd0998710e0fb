import json
import os
import shutil

import pytest
import trio

from mesh.base.clock import Now
from mesh.base.db import Database, StorageFull
from mesh.base.errors import OurFault
from node.base.agents.transcript import LINE_BYTES_MAX
from node.hooks.event import HookEvent
from node.sessions.status.status_rules import UNKNOWN_MS
from node.sessions.status.summary import ENDED_PUBLISHED_MAX, fleet_row, published
from node.sessions.transcripts import ingest as watch
from node.sessions.transcripts import reader, store
from node.sessions.watcher import Watcher, run_watch
from tests.support.fakes.transcripts import START_MS, Claude, Codex, claude_usage, compact, process_note, start_of

CANARY = "hunter2-and-more"


class World:
    """One machine's folders, database and clock."""

    def __init__(self, folder, wall_ms=START_MS + 60_000):
        self.claude, self.codex, self.path = folder / "claude", folder / "codex", folder / "sessions.db"
        self.now = Now(wall_ms, 0.0)
        self.open()

    def open(self):
        self.database = Database(self.path, store.SCHEMA)
        redact = lambda text: text.replace(CANARY, "[secret]")  # noqa: E731
        self.watcher = Watcher(
            self.database, {"claude": [self.claude], "codex": [self.codex]}, 24, redact, lambda: self.now
        )
        self.changed = self.watcher.changes()

    def reopen(self):
        self.database.close()
        self.open()

    async def scan(self, seconds=10.0):
        """Let time pass, then do passes until there is nothing left to read."""
        self.now = Now(self.now.wall_ms + int(seconds * 1000), self.now.steady_s + seconds)
        reports = [await self.watcher.scan_once()]
        while reports[-1].more:
            reports.append(await self.watcher.scan_once())
        return reports

    def rows(self):
        shown = [
            fleet_row(state.body, node="n", node_name="mini", heard_ms=None, stale=False, now_ms=self.now.wall_ms)
            for state in self.watcher.listed()
        ]
        return {row["session"]: row for row in shown}


@pytest.fixture
def world(tmp_path):
    world = World(tmp_path)
    yield world
    world.database.close()


def session(name="s", cwd="/srv/demo", **more):
    made = Claude(name, cwd, **more)
    made.prompt()
    made.reply(usage=claude_usage(10, 5))
    return made


def append(path, made, count=1):
    with path.open("a") as file:
        file.write("".join(line + "\n" for line in made.lines[-count:]))


async def test_sessions_of_both_agents_are_listed(world):
    session("claude-1").write(world.claude)
    codex = Codex("a", "/srv/infra")
    codex.start()
    codex.usage(100, 7, cached=60)
    codex.write(world.codex)
    (report,) = await world.scan()
    assert report.files == 2
    world.changed.receive_nowait()
    rows = world.rows()
    assert (rows["claude-1"]["agent"], rows["claude-1"]["project"], rows["claude-1"]["status"]) == (
        "claude",
        "demo",
        "your_turn",
    )
    assert rows["claude-1"]["tokens"] == {"input": 10, "output": 5, "cache_read": 0, "cache_write": 0}
    assert rows[codex.session]["tokens"] == {"input": 40, "output": 7, "cache_read": 60, "cache_write": 0}
    assert rows[codex.session]["cost_usd"] == 0.000127


async def test_usage_written_again_counts_once(world):
    made = Claude("s-use", model="claude-sonnet-4-5")
    made.prompt()
    for output in (1, 40, 100):
        made.reply(message_id="m1", usage=claude_usage(10, output, 1_000, 50))
    for output in (2, 60):
        made.reply(message_id="m2", usage=claude_usage(20, output, 1_000, 50))
    made.reply(message_id="m3", usage=claude_usage(5, 7, 1_000, 50), model="model-never-heard-of-9")
    path = made.write(world.claude)
    await world.scan()
    row = world.rows()["s-use"]
    assert row["tokens"] == {"input": 35, "output": 167, "cache_read": 3_000, "cache_write": 150}
    assert row["cost_usd"] is None
    shutil.copy(path, path.with_name("fork.jsonl"))
    await world.scan()
    assert world.rows()["fork"]["tokens"]["input"] is None
    assert world.rows()["s-use"]["tokens"]["output"] == 167


async def test_the_project_is_the_folder_inside_the_records(world):
    for number, cwd in enumerate(["/srv/a-b", "/srv/a/b", "/srv/\uac00", "/srv/\ub098"]):
        session(f"s-{number}", cwd).write(world.claude)
    assert len(list((world.claude / "projects").iterdir())) == 2
    await world.scan()
    assert [world.rows()[f"s-{number}"]["cwd"] for number in range(4)] == [
        "/srv/a-b",
        "/srv/a/b",
        "/srv/\uac00",
        "/srv/\ub098",
    ]
    assert {world.rows()["s-0"]["project"], world.rows()["s-1"]["project"]} == {"a-b", "b"}


async def test_helpers_are_not_sessions(world):
    session("s-main").write(world.claude)
    for number in range(200):
        helper = Claude("s-main", helper=f"h{number}" if number % 2 else "x")
        helper.helper = f"h{number}"
        for _ in range(2):
            helper.reply(usage=claude_usage(1, 1))
        helper.write(world.claude)
    await world.scan()
    (state,) = world.watcher.listed()
    helpers = len(state.body.subagents) + state.body.subagents_omitted
    assert (helpers, state.body.input, state.body.output) == (200, 410, 405)


async def test_only_new_bytes_are_read(world):
    made = session()
    for _ in range(200):
        made.prompt("x" * 4_000)
    path = made.write(world.claude)
    await world.scan()
    total = 0
    for _ in range(20):
        made.prompt("more")
        append(path, made)
        total += sum(report.bytes_read for report in await world.scan(0.1))
    assert total < 20 * 3_000
    before = world.watcher.listed()
    (report,) = await world.scan(0.1)
    assert (report.files, report.bytes_read, world.watcher.listed()) == (0, 0, before)
    shutil.copy(session("short").write(world.codex), path)
    await world.scan(0.1)
    assert world.rows()["s"]["tokens"]["output"] == 5
    assert (await world.watcher.session_detail("s"))["turns"] == 2


async def test_a_restart_goes_on_where_it_stopped(world, monkeypatch):
    monkeypatch.setattr(watch, "PASS_BYTES_MAX", 1)
    made = session()
    for _ in range(600):
        made.prompt("y" * 4_000)
    path = made.write(world.claude)
    world.now = Now(world.now.wall_ms, 10.0)
    report = await world.watcher.scan_once()
    assert report.more
    assert report.bytes_read < path.stat().st_size
    world.reopen()
    reports = await world.scan()
    assert sum(report.bytes_read for report in reports) < path.stat().st_size
    assert (await world.watcher.session_detail("s"))["turns"] == 602
    world.reopen()
    assert [state.body.session for state in world.watcher.listed()] == []
    (report,) = await world.scan()
    assert report.bytes_read == 0
    assert world.rows()["s"]["tokens"]["output"] == 5


async def test_a_new_session_and_a_new_folder_are_seen_in_the_next_pass(world):
    session("old").write(world.claude)
    await world.scan()
    session("same-folder").write(world.claude)
    session("new-folder", "/srv/other").write(world.claude)
    Claude("old", helper="h").write(world.claude)
    await world.scan(0.1)
    assert set(world.rows()) == {"old", "same-folder", "new-folder"}


async def test_deleted_and_renamed_transcripts(world):
    """``node.sessions.transcripts.deleted_files`` keeps the usage and drops the words."""
    paths = [session(f"s-{number}").write(world.claude) for number in range(3)]
    await world.scan()
    paths[0].unlink()
    moved = world.claude / "projects" / "-elsewhere" / paths[1].name
    moved.parent.mkdir()
    paths[1].rename(moved)
    reports = await world.scan()
    assert sum(report.lines for report in reports) == 0
    rows = world.rows()
    assert [rows[f"s-{number}"]["health"] for number in range(3)] == [["transcript_deleted"], [], []]
    assert rows["s-0"]["tokens"]["output"] == rows["s-1"]["tokens"]["output"] == 5
    assert (rows["s-0"]["title"], rows["s-0"]["last_words"]) == (None, None)
    session("s-0").write(world.claude)
    await world.scan()
    back = world.rows()["s-0"]
    assert (back["health"], back["title"], back["tokens"]) == ([], rows["s-2"]["title"], rows["s-2"]["tokens"])


async def test_decisions_are_returned_until_taken_even_after_a_crash(world):
    made = session()
    made.approved(made.call("Bash", {"command": f"login {CANARY}"}))
    made.denied(made.call("Bash", {"command": "rm -rf /"}))
    path = made.write(world.claude)
    (report,) = await world.scan()
    assert report.decisions == 2
    found = world.watcher.decisions()
    assert [(d.verdict, d.tool, d.subject, d.project, d.session) for d in found] == [
        ("approve", "Bash", "login [secret]", "demo", "s"),
        ("deny", "Bash", "rm -rf /", "demo", "s"),
    ]
    assert world.watcher.decisions(1) == found[:1]
    world.reopen()
    assert world.watcher.decisions() == found
    await world.watcher.take_decisions(found[:1])
    world.reopen()
    assert world.watcher.decisions() == found[1:]
    shutil.copy(path, path.with_name("fork.jsonl"))
    await world.scan()
    assert world.watcher.decisions() == found[1:]
    for file in world.path.parent.glob("sessions.db*"):
        assert CANARY.encode() not in file.read_bytes()


async def test_a_name_given_to_another_file_keeps_both_counts(world):
    path = session().write(world.claude)
    await world.scan()
    path.rename(path.with_name("archived.jsonl"))
    shutil.copy(session("s", at_ms=START_MS + 30_000).write(world.codex), path)
    await world.scan()
    total = [row["tokens"]["output"] or 0 for row in world.rows().values()]
    assert sum(total) == 5
    assert len(total) == 2


async def test_a_pass_that_could_not_be_stored_is_repeated(world, monkeypatch):
    made = session()
    made.approved(made.call())
    made.write(world.claude)
    world.now = Now(world.now.wall_ms, 10.0)
    real = Database.write

    async def full(*args, **options):
        raise StorageFull("the disk is full")

    monkeypatch.setattr(Database, "write", full)
    with pytest.raises(OurFault):
        await world.watcher.scan_once()
    monkeypatch.setattr(Database, "write", real)
    await world.scan(0.1)
    assert len(world.watcher.decisions()) == 1
    assert world.rows()["s"]["tokens"]["output"] == 10


async def test_a_full_disk_does_not_end_the_watch(world, monkeypatch, autojump_clock):
    async def full(*args, **options):
        raise StorageFull("the disk is full")

    with monkeypatch.context() as patch:
        patch.setattr(Database, "write", full)
        async with trio.open_nursery() as nursery:
            session().write(world.claude)
            await nursery.start(run_watch, world.watcher)
            assert world.watcher.trouble == "the disk is full"
            nursery.cancel_scope.cancel()
    async with trio.open_nursery() as nursery:
        await nursery.start(run_watch, world.watcher)
        assert world.watcher.trouble == ""
        nursery.cancel_scope.cancel()
    assert list(world.rows()) == ["s"]


async def test_the_wake_comes_once_for_a_change(world):
    session().write(world.claude)
    await world.scan()
    session("t").write(world.claude)
    await world.scan()
    world.changed.receive_nowait()
    with pytest.raises(trio.WouldBlock):
        world.changed.receive_nowait()
    await world.scan(0.1)
    with pytest.raises(trio.WouldBlock):
        world.changed.receive_nowait()


async def test_the_loop_sees_a_change(world):
    path = session().write(world.claude)
    world.now = Now(world.now.wall_ms, 10.0)
    with trio.fail_after(20):
        async with trio.open_nursery() as nursery:
            await nursery.start(run_watch, world.watcher)
            await world.changed.receive()
            made = session()
            made.interrupted()
            made.title("Seen")
            append(path, made, 2)
            while world.rows()["s"]["title"] != "Seen":
                await world.changed.receive()
            nursery.cancel_scope.cancel()


async def test_an_old_session_whose_process_lives_is_listed(world):
    session().write(world.claude)
    world.now = Now(world.now.wall_ms + 48 * 3_600_000, 0.0)
    await world.scan()
    assert world.rows() == {}
    note = process_note(os.getpid(), "s", start_of(os.getpid()), status="idle")
    (world.claude / "sessions").mkdir()
    (world.claude / "sessions" / f"{os.getpid()}.json").write_text(json.dumps(note))
    await world.scan()
    assert world.rows()["s"]["status"] == "your_turn"
    assert world.rows()["s"]["tokens"]["output"] == 5


async def test_huge_lines_do_not_hold_up_the_loop(world):
    huge = compact({"type": "assistant", "text": "A" * (LINE_BYTES_MAX + 1)})
    for number in range(3):
        made = session(f"s-{number}")
        made.lines.insert(1, huge)
        made.prompt("last")
        made.write(world.claude)
    beats = 0

    async def beat():
        nonlocal beats
        while True:
            await trio.lowlevel.checkpoint()
            beats += 1

    async with trio.open_nursery() as nursery:
        nursery.start_soon(beat)
        await world.scan()
        nursery.cancel_scope.cancel()
    assert beats > 20
    for number in range(3):
        assert world.rows()[f"s-{number}"]["health"] == ["unreadable_lines:1"]
        assert (await world.watcher.session_detail(f"s-{number}"))["turns"] == 3


async def test_a_file_that_cannot_be_read_does_not_keep_the_watch_busy(world, monkeypatch):
    session().write(world.claude)
    session("t").write(world.claude)
    real = reader.read_new

    def refuse(found, *rest):
        return None if found.session == "s" else real(found, *rest)

    monkeypatch.setattr(reader, "read_new", refuse)
    assert not (await world.scan())[-1].more
    assert list(world.rows()) == ["t"]


async def test_without_transcripts_the_list_is_empty(world):
    (report,) = await world.scan()
    assert (report.files, world.watcher.listed()) == (0, [])
    with pytest.raises(trio.WouldBlock):
        world.changed.receive_nowait()


async def test_a_cancelled_pass_is_stored_completely_or_not_at_all(world):
    session().write(world.claude)
    with trio.move_on_after(0):
        await world.watcher.scan_once()
    await world.scan()
    assert world.rows()["s"]["tokens"]["output"] == 5


async def test_many_files_take_several_passes(world, monkeypatch):
    monkeypatch.setattr(watch, "PASS_FILES_MAX", 7)
    for number in range(20):
        session(f"s-{number}", at_ms=START_MS + number).write(world.claude)
    reports = await world.scan()
    assert [report.files for report in reports] == [7, 7, 6]
    assert len(world.rows()) == 20


@pytest.mark.parametrize("half", ["m\ud83d", "\udc80"])
async def test_half_a_character_in_any_field_is_read(world, half):
    made = session("s", f"/srv/{half}", model=half, branch=half)
    made.title(half)
    made.approved(made.call(half, {"command": half}))
    made.lines = [json.dumps(json.loads(line)) for line in made.lines]
    made.write(world.claude)
    codex = Codex("a", f"/srv/{half}", model=half)
    codex.start()
    codex.usage(100, 7, response_id=half)
    codex.lines = [json.dumps(json.loads(line)) for line in codex.lines]
    codex.write(world.codex)
    await world.scan()
    assert (world.rows()["s"]["tokens"]["output"], world.rows()[codex.session]["tokens"]["output"]) == (10, 7)
    assert world.watcher.trouble == ""


@pytest.mark.parametrize("place", ["read_new", "encode"])
async def test_an_error_that_one_transcript_causes_costs_that_file_only(world, monkeypatch, place, caplog, bugs):
    """Whatever the content causes, while it is read or while it is stored."""
    for name in ("s", "bad", "t"):
        session(name).write(world.claude)
    module = {"read_new": reader, "encode": store}[place]
    real = getattr(module, place)

    def fail(found, *rest):
        if found.session == "bad":
            raise ZeroDivisionError
        return real(found, *rest)

    monkeypatch.setattr(module, place, fail)
    assert not (await world.scan())[-1].more
    assert set(world.rows()) == {"s", "t"}
    assert "bad.jsonl cannot be read and is left out" in world.watcher.trouble
    append(world.claude / "projects/-srv-demo/bad.jsonl", session("bad"))
    await world.scan()
    assert "bad.jsonl cannot be read and is left out" in world.watcher.trouble
    assert caplog.text.count("is left out") == 1, "reported once, however often the file grows"
    monkeypatch.setattr(module, place, real)
    session("bad", at_ms=START_MS + 5_000).write(world.claude)
    await world.scan()
    assert set(world.rows()) == {"s", "t", "bad"}
    assert world.watcher.trouble == ""
    assert {type(bug) for bug in bugs} == {ZeroDivisionError}
    bugs.clear()


async def test_a_home_whose_name_is_not_utf8_is_read(tmp_path):
    folder = os.fsdecode(os.fsencode(tmp_path) + b"/jos\xe9")
    os.mkdir(folder)
    world = World(tmp_path)
    world.claude = type(tmp_path)(folder, "claude")
    made = session()
    path = made.write(world.claude)
    path.rename(os.path.join(path.parent, "s-\udce9.jsonl"))
    world.reopen()
    await world.scan()
    assert [row["tokens"]["output"] for row in world.rows().values()] == [5]
    (name,) = world.rows()
    shown = await world.watcher.session_detail(name)
    assert (shown["transcript"], len(shown["recent"])) == ("present", 2)
    assert shown["files"][0]["path"].endswith(r"s-\udce9.jsonl")
    world.reopen()
    (report,) = await world.scan()
    assert report.bytes_read == 0, "it is known after a restart"
    world.database.close()


def pack(path):
    """Do as Codex does with a transcript after some days."""
    packed = path.with_name(path.name + ".zst")
    with reader.zstd.open(packed, "wb") as file:
        file.write(path.read_bytes())
    path.unlink()
    return packed


async def test_archived_and_compressed_transcripts_of_codex_are_read(world):
    codex = Codex("a")
    codex.start()
    codex.usage(100, 7)
    codex.ended()
    path = codex.write(world.codex)
    await world.scan()
    archived = world.codex / "archived_sessions" / path.name
    archived.parent.mkdir()
    path.rename(archived)
    reports = await world.scan()
    row = world.rows()[codex.session]
    assert (row["health"], row["tokens"]["output"], sum(report.lines for report in reports)) == ([], 7, 0)
    packed = pack(archived)
    await world.scan()
    row = world.rows()[codex.session]
    assert (row["health"], row["tokens"]["output"]) == ([], 7)
    shown = await world.watcher.session_detail(codex.session)
    assert (shown["transcript"], len(shown["files"]), shown["recent"][-1]["text"]) == ("present", 1, "the turn ended")
    (report,) = await world.scan()
    assert report.files == 0
    packed.write_bytes(packed.read_bytes()[:-20])
    await world.scan()
    assert packed.name in world.watcher.trouble


async def test_a_compressed_transcript_is_read_in_several_passes(world, monkeypatch):
    codex = Codex("a")
    codex.start()
    for number in range(400):
        codex.reply(f"{number} " + "x" * 4_000)
        codex.usage(1, 1)
    pack(codex.write(world.codex))
    monkeypatch.setattr(watch, "PASS_BYTES_MAX", 1)
    reports = await world.scan()
    assert len(reports) > 1
    assert world.rows()[codex.session]["tokens"]["output"] == 400


async def test_transcripts_in_which_nobody_spoke_are_no_sessions(world):
    folder = session("real").write(world.claude).parent
    (folder / "empty.jsonl").write_text("")
    (folder / "summary.jsonl").write_text(
        compact({"type": "summary", "summary": "The shop was tidied", "leafUuid": "u"}) + "\n"
    )
    (folder / "snapshot.jsonl").write_text(
        compact({"type": "file-history-snapshot", "messageId": "m", "snapshot": {}}) + "\n"
    )
    await world.scan()
    assert list(world.rows()) == ["real"]


async def test_a_session_of_which_only_a_helper_is_left_counts(world):
    helper = Claude("s", "/srv/shop", helper="h")
    helper.prompt()
    helper.reply(usage=claude_usage(10, 100))
    helper.write(world.claude)
    await world.scan()
    row = world.rows()["s"]
    assert (row["project"], row["tokens"]["output"], row["health"]) == ("shop", 100, ["transcript_deleted"])
    assert row["cost_usd"] > 0


async def test_a_session_without_a_folder_has_no_project(world):
    made = session()
    made.lines = [
        compact({key: value for key, value in json.loads(line).items() if key != "cwd"}) for line in made.lines
    ]
    made.write(world.claude)
    await world.scan()
    assert world.rows()["s"]["project"] is None


@pytest.mark.parametrize("marked", [{}, {"requestSessionId": "parent"}])
@pytest.mark.parametrize("order", [("parent", "child"), ("child", "parent"), ("both",)])
async def test_a_resumed_session_leaves_its_parents_replies_to_the_parent(world, order, marked):
    """A child starts with a copy of its parent's messages."""
    parent, child = Claude("parent"), Claude("child")
    for made, more in ((parent, {}), (child, marked)):
        made.prompt()
        made.reply(message_id="m1", usage=claude_usage(10, 100), **more)
    child.at_ms += 3_600_000
    child.prompt()
    child.reply(message_id="m2", usage=claude_usage(10, 200))
    world.now = Now(child.at_ms, 0.0)
    for name in order:
        for made in (parent, child):
            if name in (made.session, "both"):
                made.write(world.claude)
        await world.scan()
    assert {name: row["tokens"]["output"] for name, row in world.rows().items()} == {"parent": 100, "child": 200}


async def test_all_ended_sessions_are_listed_here_and_the_newest_are_published(world):
    for number in range(60):
        session(f"s-{number}", at_ms=START_MS + number).write(world.claude)
    await world.scan(UNKNOWN_MS / 1000)
    assert len(world.rows()) == 60
    assert len(published(world.watcher.listed())) == ENDED_PUBLISHED_MAX


async def test_sessions_in_several_folders_are_listed(world, tmp_path):
    session("private").write(world.claude)
    session("work").write(tmp_path / "claude-work")
    folders = [world.claude, tmp_path / "claude-work", world.claude]
    watcher = Watcher(world.database, {"claude": folders, "codex": [world.codex]}, 24, str, lambda: world.now)
    await watcher.scan_once()
    assert {state.body.session for state in watcher.listed()} == {"private", "work"}


async def test_a_decision_has_no_secret_in_its_tool_or_its_branch(world):
    made = session(branch=f"fix/{CANARY}")
    made.approved(made.call(f"mcp__{CANARY}__login"))
    made.write(world.claude)
    await world.scan()
    assert [(one.tool, one.branch) for one in world.watcher.decisions()] == [("mcp__[secret]__login", "fix/[secret]")]


def test_the_call_that_a_hook_reports_is_kept_without_its_secret(world):
    given = {"command": f"login {CANARY}"}
    world.watcher.observe(HookEvent("claude", "PreToolUse", "s", world.now.wall_ms, tool="Bash", tool_input=given))
    kept = str(world.watcher.evidence("claude", "s"))
    assert ("login [secret]" in kept, CANARY in kept) == (True, False)
