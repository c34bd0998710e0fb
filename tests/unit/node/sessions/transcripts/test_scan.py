import ctypes
import errno
import os
import shutil
import sys

import pytest

from mesh.base.clock import Now
from node.base.system.inotify import FolderWatches
from node.sessions.transcripts import scan as survey
from node.sessions.transcripts.scan import TranscriptScan, roots
from tests.support.fakes.transcripts import START_MS, Claude, Codex

linux = pytest.mark.skipif(sys.platform != "linux", reason="inotify is Linux's")


@pytest.fixture
def polling(monkeypatch):
    monkeypatch.setattr(FolderWatches, "add", lambda self, folder: None)


def scan_of(tmp_path):
    return TranscriptScan(roots({"claude": [tmp_path / "claude"], "codex": [tmp_path / "codex"]}), [])


def listed(tmp_path):
    scan = scan_of(tmp_path)
    scan.look(Now(0, 0.0))
    return {found.path.partition("/projects/")[2]: (found.session, found.helper) for found in scan.next_files(1_000)}


def test_claude_transcripts_and_their_helpers(tmp_path):
    Claude("s-1", "/srv/a-b").write(tmp_path / "claude")
    Claude("s-2", "/srv/a/b").write(tmp_path / "claude")
    Claude("s-1", "/srv/a-b", helper="h1").write(tmp_path / "claude")
    (tmp_path / "claude/projects/-srv-a-b/agent-old.jsonl").write_text("")
    assert listed(tmp_path) == {
        "-srv-a-b/s-1.jsonl": ("s-1", False),
        "-srv-a-b/s-2.jsonl": ("s-2", False),
        "-srv-a-b/s-1/subagents/agent-h1.jsonl": ("s-1", True),
        "-srv-a-b/agent-old.jsonl": ("", True),
    }


def test_codex_rollouts(tmp_path):
    session = Codex("a")
    session.write(tmp_path / "codex")
    (tmp_path / "codex/sessions/2026/notes.jsonl").write_text("")
    found = listed(tmp_path)
    assert list(found.values()) == [(session.session, False)]


def test_nothing_but_transcripts_is_listed_and_no_link_is_followed(tmp_path):
    outside = tmp_path / "outside"
    outside.mkdir()
    (outside / "x.jsonl").write_text("")
    folder = tmp_path / "claude/projects/-srv"
    (folder / "s/tool-results").mkdir(parents=True)
    (folder / "s/tool-results/x.jsonl").write_text("")
    (folder / "s.key").write_text("secret")
    (folder / "notes.txt").write_text("")
    os.symlink(outside / "x.jsonl", folder / "link.jsonl")
    os.symlink(outside, folder / "linked")
    os.mkfifo(folder / "pipe.jsonl")
    (folder / "folder.jsonl").mkdir()
    assert listed(tmp_path) == {}


def test_the_folder_itself_may_be_reached_by_a_link(tmp_path):
    Claude("s").write(tmp_path / "real")
    os.symlink(tmp_path / "real", tmp_path / "claude")
    assert list(listed(tmp_path)) == ["-srv-demo/s.jsonl"]


def test_depth_is_bounded(tmp_path):
    deep = tmp_path / "claude/projects/a/b/subagents/c/d/e/f"
    deep.mkdir(parents=True)
    (deep / "x.jsonl").write_text("")
    assert listed(tmp_path) == {}


def test_folders_that_are_missing_or_closed_are_passed_over(tmp_path):
    assert listed(tmp_path) == {}


def settled(tmp_path, watched=None):
    watched = watched or scan_of(tmp_path)
    watched.look(Now(0, 0.0))
    for found in watched.next_files(1_000):
        watched.note_read(found.path, found.size, found.mtime_ns, found.inode, more=False)
    return watched


def names(watched):
    return [found.session for found in watched.next_files(1_000)]


def touch(path):
    with path.open("a") as file:
        file.write("{}")


def test_changed_files_are_queued_until_read_newest_first(tmp_path):
    watched = scan_of(tmp_path)
    for number in range(3):
        Claude(f"s-{number}", at_ms=1_796_000_000_000 + number * 60_000).write(tmp_path / "claude")
    watched.look(Now(0, 0.0))
    assert names(watched) == ["s-2", "s-1", "s-0"]
    first = watched.next_files(1)[0]
    watched.note_read(first.path, 0, first.mtime_ns, first.inode, more=True)
    assert names(watched) == ["s-2", "s-1", "s-0"]
    watched.note_read(first.path, first.size, first.mtime_ns, first.inode, more=False)
    assert names(watched) == ["s-1", "s-0"]
    assert watched.waiting


def test_older_files_wait_for_a_full_scan_unless_their_session_runs(tmp_path, monkeypatch, polling):
    monkeypatch.setattr(survey, "HOT_FILES_MAX", 1)
    monkeypatch.setattr(survey, "WALK_REST", 0)
    paths = [
        Claude(f"s-{number}", at_ms=1_796_000_000_000 + number * 60_000).write(tmp_path / "claude")
        for number in range(3)
    ]
    watched = settled(tmp_path)
    touch(paths[0])
    touch(paths[2])
    watched.look(Now(0, 1.0))
    assert names(watched) == ["s-2"]
    watched.live = [os.path.realpath(paths[0])]
    watched.look(Now(0, 2.0))
    assert set(names(watched)) == {"s-0", "s-2"}
    touch(paths[1])
    watched.look(Now(0, survey.WALK_PERIOD_S))
    assert set(names(watched)) == {"s-0", "s-1", "s-2"}


def test_a_quick_check_finds_new_folders(tmp_path, polling):
    Claude("s").write(tmp_path / "claude")
    watched = settled(tmp_path)
    Claude("t", "/srv/other").write(tmp_path / "claude")
    assert watched.look(Now(0, 1.0)) == []
    assert names(watched) == ["t"]


def test_a_deleted_file_is_reported_until_that_is_stored(tmp_path):
    path = Claude("s").write(tmp_path / "claude")
    watched = settled(tmp_path)
    inode = path.stat().st_ino
    assert watched.stands(str(path), inode)
    assert not watched.stands(str(path), inode + 1)
    path.unlink()
    assert not watched.stands(str(path), inode)
    assert watched.look(Now(0, 1.0)) == [os.path.realpath(path)]
    assert watched.look(Now(0, 1_000.0)) == [os.path.realpath(path)]
    watched.forget([os.path.realpath(path)])
    assert watched.look(Now(0, 9_000.0)) == []


def test_beyond_the_bound_only_recent_files_are_listed(tmp_path, monkeypatch):
    monkeypatch.setattr(survey, "FILES_MAX", 2)
    for number in range(4):
        Claude(f"old-{number}", at_ms=1_000).write(tmp_path / "claude")
    watched = scan_of(tmp_path)
    watched.look(Now(START_MS, 0.0))
    assert len(names(watched)) == 2
    assert "more than 2 transcripts" in watched.trouble
    for number in range(4):
        Claude(f"new-{number}").write(tmp_path / "claude")
    watched.look(Now(START_MS, 1_000.0))
    assert [name[:3] for name in names(watched)] == ["new", "new", "old", "old"]


def projects(tmp_path, count=300):
    """Write one session in each of many projects, the oldest first."""
    return [Claude(f"s-{n}", f"/srv/p{n}", at_ms=START_MS + n * 1_000).write(tmp_path / "claude") for n in range(count)]


@linux
def test_a_file_that_was_long_idle_is_seen_in_the_next_pass(tmp_path):
    paths = projects(tmp_path)
    watched = settled(tmp_path)
    touch(paths[0])
    Claude("s-1", "/srv/p1", helper="h").write(tmp_path / "claude")
    shutil.rmtree(paths[2].parent)
    paths[3].parent.rename(moved := paths[3].parent.with_name("moved"))
    assert set(watched.look(Now(0, 0.1))) == {str(paths[2]), str(paths[3])}
    assert set(names(watched)) == {"s-0", "s-1", "s-3"}
    assert str(moved) in watched.watches.watched


@linux
def test_at_the_limit_of_watches_the_rest_is_polled_with_one_warning(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(survey, "WALK_REST", 0)
    paths, watched = projects(tmp_path), scan_of(tmp_path)
    add_watch = watched.watches._libc.inotify_add_watch

    def limited(*arguments):
        if len(watched.watches.watched) < 50:
            return add_watch(*arguments)
        ctypes.set_errno(errno.ENOSPC)
        return -1

    watched.watches._libc.inotify_add_watch = limited
    settled(tmp_path, watched)
    for path in paths:
        touch(path)
    watched.look(Now(0, survey.WALK_PERIOD_S))
    assert (len(names(watched)), len(watched.watches.watched)) == (300, 50)
    assert ["fs.inotify.max_user_watches" in message for message in caplog.messages] == [True]


@linux
def test_the_watches_are_bounded_and_leave_room_for_new_folders(tmp_path, monkeypatch):
    monkeypatch.setattr(survey, "WATCHES_MAX", 8)
    for number in range(10):
        Claude(f"s-{number}", helper="h").write(tmp_path / "claude")
    watched = settled(tmp_path)
    new = Claude("new", helper="h").write(tmp_path / "claude")
    watched.look(Now(0, 0.1))
    assert len(watched.watches.watched) == 8
    assert {str(folder) for folder in new.parents[:4]} <= watched.watches.watched.keys()


@linux
def test_lost_notifications_cause_a_full_scan(tmp_path):
    paths = projects(tmp_path, 150)
    watched = settled(tmp_path)
    with open("/proc/sys/fs/inotify/max_queued_events") as limit:
        for number in range(int(limit.read()) + 1):
            os.chmod(paths[1 + number % 2], 0o600)
    touch(paths[0])
    watched.look(Now(0, 0.1))
    assert names(watched) == ["s-0"]


def test_a_link_is_not_watched_and_a_folder_that_has_just_become_one_is_not_listed(tmp_path, monkeypatch):
    outside = Claude("outside").write(tmp_path / "other").parent
    Claude("s", "/srv/kept").write(tmp_path / "claude")
    swapped = Claude("t", "/srv/swapped").write(tmp_path / "claude").parent
    swapped.with_name("linked").symlink_to(outside)
    watched = []

    def watch(self, folder):
        watched.append(os.path.basename(folder))
        if watched[-1] == swapped.name and not swapped.is_symlink():
            shutil.rmtree(swapped)
            swapped.symlink_to(outside)

    monkeypatch.setattr(FolderWatches, "add", watch)
    assert list(listed(tmp_path)) == ["-srv-kept/s.jsonl"]
    assert "linked" not in watched
