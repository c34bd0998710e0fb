"""A scan with a second process stores what one without it stores, whatever happens to the process."""

from __future__ import annotations

import functools
import os
import signal
import subprocess
from contextlib import closing

import pytest

from hive.redaction.redact import redact
from node.sessions.transcripts import ingest, read_ahead
from node.sessions.transcripts.reader import TranscriptFile, read_first
from node.sessions.transcripts.workspace import read_place
from tests.process.nodes import until
from tests.support.fakes.transcripts import Claude
from tests.support.homes import Home

READ = functools.partial(read_first, budget_bytes=1 << 20, redact=redact, brief_before_ms=0)


@pytest.fixture
def started(monkeypatch):
    """The processes that were started; any transcript is worth one."""
    found, start = [], subprocess.Popen
    monkeypatch.setattr(read_ahead, "START_BYTES_MIN", 1)
    monkeypatch.setattr(ingest, "PASS_FILES_MAX", 3)
    monkeypatch.setattr(
        subprocess, "Popen", lambda *args, **options: found.append(start(*args, **options)) or found[-1]
    )
    return found


def transcript(folder, name, replies=1):
    made = Claude(name)
    made.prompt()
    for _ in range(replies):
        made.reply()
    status = (path := made.write(folder)).stat()
    return TranscriptFile(
        str(path), "claude", name, False, status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns
    )


def test_the_process_reads_as_the_node_does_and_ends_with_its_connection(tmp_path, started):
    missing, found = transcript(tmp_path, "missing"), transcript(tmp_path, "s")
    os.unlink(missing.path)
    with closing(read_ahead.ReadAhead()) as ahead:
        assert until("it is read", lambda: ahead.exchange([missing, found], READ)) == {
            found: READ(found, place_of=read_place)
        }
        ahead._socket.close()
        assert started[0].wait(60) == 0


@pytest.mark.parametrize("fault", [0, signal.SIGKILL, signal.SIGSTOP])
async def test_totals_are_true_if_files_grow_and_if_the_process_ends_or_hangs(tmp_path, started, fault):
    with closing(Home(tmp_path)) as home:
        for number in range(12):
            transcript(home.claude, f"s{number}")
        assert (await home.transcripts.read(home.now)).more
        started[0].send_signal(fault)
        if fault:
            home.transcripts._ahead._socket.settimeout(0.1)
        for number in range(12):
            transcript(home.claude, f"s{number}", replies=2)
        await home.read(60)
        assert home.tokens() == (24 * 10, 24 * 5, 0, 0)
    assert [process.returncode for process in started] == [-signal.SIGKILL]
