"""Sample homes of agents with their true token totals, and a reader of homes for tests.

``recorded`` was written by Claude Code 2.1.357, Codex 0.177.3, Gemini CLI 0.72.0, Copilot CLI 1.0.102, pi 0.74.2 and
opencode 1.19.5 against a local stand-in for their models.
``opencode2.sql`` is a database of 1.19.5 that 2.2.5 has taken over.
Paths are renamed, and long texts and the inner objects of bookkeeping lines are cut. The other homes are made here.
"""

from __future__ import annotations

import json
import os
import shutil
import sqlite3
import subprocess
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from hive.redaction.redact import redact
from mesh.base.clock import Now
from mesh.base.db import Database
from node.base.agents.registry import names_with
from node.base.agents.transcript import Row
from node.sessions.transcripts import store
from node.sessions.transcripts.ingest import ReadPass, Transcripts
from node.sessions.transcripts.reader import last_rows
from node.sessions.transcripts.store import StoredSession
from tests.support.fakes.agents import PLACES
from tests.support.fakes.transcripts import START_MS, Claude, claude_usage

RECORDED = Path(__file__).with_name("recorded")
CCUSAGE = shutil.which("ccusage", path=PLACES)
AGENTS = names_with("sessions")
Tokens = tuple[int, ...]
"""Input, output, cache read and cache write."""


class Home:
    """A folder with one subfolder for each agent, and the reading of it."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.claude, self.codex, self.opencode = folder / "claude", folder / "codex", folder / "opencode"
        self.now = Now(START_MS, 0.0)
        self.open()

    def open(self) -> None:
        self.database = Database(self.folder / "sessions.db", store.SCHEMA, durable=False)
        self.transcripts = Transcripts(self.database, {agent: [self.folder / agent] for agent in AGENTS}, redact)

    def close(self) -> None:
        self.database.close()

    async def read(self, seconds: float = 0.01) -> list[ReadPass]:
        """Let time pass, then read until nothing is left."""
        self.now = Now(self.now.wall_ms, self.now.steady_s + seconds)
        passes = [await self.transcripts.read(self.now)]
        while passes[-1].more:
            passes.append(await self.transcripts.read(self.now))
        return passes

    def session(self, prefix: str) -> StoredSession:
        (row,) = store.sessions_like(self.database.reader, prefix, 2)
        return self.transcripts.load((row.agent, row.session))

    def rows(self, prefix: str) -> list[Row]:
        found = self.session(prefix)
        return last_rows(
            found.agent, store.main_position(self.database.reader, found.agent, found.session).path, 1 << 20
        )

    def tokens(self, agent: str = "claude", prefix: str = "") -> Tokens:
        sums = "total(input), total(output), total(cache_read), total(write_5m + write_1h)"
        found = self.database.reader.execute(
            f"SELECT {sums} FROM totals WHERE agent=? AND session GLOB ?", (agent, f"{prefix}*")
        )
        return tuple(map(int, found.get))


def ccusage_tokens(claude: Path) -> Tokens:
    environ = {"PATH": os.environ["PATH"], "HOME": str(claude.parent), "CLAUDE_CONFIG_DIR": str(claude)}
    done = subprocess.run(
        [CCUSAGE, "daily", "--json", "--offline"], env=environ, cwd=claude, capture_output=True, check=True
    )
    totals = json.loads(done.stdout)["totals"]
    return tuple(totals[f"{name}Tokens"] for name in ("input", "output", "cacheRead", "cacheCreation"))


def recorded(folder: Path, opencode: str = "opencode.sql") -> None:
    shutil.copytree(RECORDED, folder, dirs_exist_ok=True)
    (folder / "opencode").mkdir()
    with closing(sqlite3.connect(folder / "opencode/opencode.db")) as database:
        database.executescript(f"PRAGMA journal_mode=WAL; BEGIN; {(RECORDED / opencode).read_text()} COMMIT")


def _two_replies() -> Claude:
    """Make a session of 30 input, 12 output, 3 000 cache read and 150 cache write tokens; its first reply has two
    lines.
    """
    made = Claude("first")
    made.prompt()
    made.result(made.call(usage=claude_usage(10, 5, 1_000, 100)))
    made.reply(usage=claude_usage(20, 7, 2_000, 20, 30))
    return made


def copied(folder: Path) -> None:
    project = _two_replies().write(folder / "claude").parent
    shutil.copytree(project, project.with_name("-backup"))


def forked(folder: Path) -> None:
    parent = _two_replies()
    parent.write(folder / "claude")
    fork = Claude("fork", at_ms=parent.at_ms)
    fork.lines = [line.replace('"sessionId":"first"', '"sessionId":"fork"') for line in parent.lines]
    fork.reply(usage=claude_usage(1, 2, 3, 4))
    fork.write(folder / "claude")


def torn(folder: Path) -> None:
    """A record that was cut and written again, NULs, bytes that are not UTF-8, foreign lines, and an unfinished last
    line.
    """
    made = _two_replies()
    lines = [line.encode() for line in made.lines]
    lines[1:1] = [lines[1][:200], b"\0" * 500, b"\xff\xfe junk", b'{"type":"from-the-future"}', b"[1]"]
    made.write(folder / "claude").write_bytes(b"\n".join([*lines, lines[0][:90]]))


def spliced(folder: Path) -> None:
    """The last reply follows a cut record on the same line."""
    made = _two_replies()
    made.lines[-2:] = [made.lines[-2][:150] + made.lines[-1]]
    made.write(folder / "claude")


def repeated(folder: Path) -> None:
    made = _two_replies()
    made.lines *= 3
    made.write(folder / "claude")


def streamed(folder: Path) -> None:
    """One reply is written three times with growing counts."""
    made = Claude("first")
    for output in (1, 40, 100):
        made.reply(message_id="msg_1", usage=claude_usage(10, output, 1_000, 50))
    made.write(folder / "claude")


def gateway(folder: Path) -> None:
    """A gateway sends no request ids."""
    made = _two_replies()
    made.lines = [line.replace('"requestId"', '"requestRef"') for line in made.lines]
    made.write(folder / "claude")


@dataclass(frozen=True)
class Sample:
    """A home with the true totals of Claude Code in it; those of ccusage 18.0.5 only where they differ, with the
    reason.
    """

    write: Callable[[Path], None]
    true: Tokens
    ccusage: Tokens | None = None
    why: str = ""


SAMPLES = (
    Sample(recorded, (14_000, 1_400, 0, 0)),
    Sample(copied, (30, 12, 3_000, 150)),
    Sample(forked, (31, 14, 3_003, 154)),
    Sample(torn, (30, 12, 3_000, 150)),
    Sample(repeated, (30, 12, 3_000, 150)),
    Sample(
        streamed,
        (10, 100, 1_000, 50),
        (10, 1, 1_000, 50),
        "ryoppippi/ccusage#797: the first line of a reply counts, not the last",
    ),
    Sample(
        gateway,
        (30, 12, 3_000, 150),
        (40, 17, 4_000, 250),
        "ryoppippi/ccusage#976: without a request id every line counts",
    ),
    Sample(
        spliced,
        (30, 12, 3_000, 150),
        (10, 5, 1_000, 100),
        "it skips the whole line (the cause: anthropics/claude-code#52387)",
    ),
)
