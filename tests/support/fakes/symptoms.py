"""Transcripts of both agents that meet the condition of one health check, or just miss it."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from tests.support.fakes.transcripts import START_MS, Claude, Codex, claude_usage

MODEL = "claude-sonnet-4-5"
"""Costs $15 for a million tokens of output; Codex runs it too, so that both have one price."""


class Work:
    """One session of either agent, in a turn."""

    def __init__(
        self, agent: str, name: str = "s", cwd: str = "/srv/demo", at_ms: int = START_MS, model: str = MODEL
    ) -> None:
        self.agent = agent
        self.made: Claude | Codex
        if agent == "claude":
            self.made = Claude(name, cwd, at_ms=at_ms, model=model)
            self.made.prompt()
        else:
            self.made = Codex(name, cwd, at_ms=at_ms, model=model)
            self.made.start()
        self.session = self.made.session

    def run(self, command: str, output: str = "ok", *, failed: bool = False) -> None:
        made = self.made
        if isinstance(made, Claude):
            made.result(
                made.call("Bash", {"command": command}), f"Exit code 1\n{output}" if failed else output, failed=failed
            )
        else:
            head = (
                f"Chunk ID: {made.count:06x}\nWall time: 0.{made.count} seconds\n"
                f"Process exited with code {int(failed)}\n"
            )
            made.output(made.call(command), f"{head}Original token count: 9\nOutput:\n{output}")

    def read(self, path: str, text: str = "the text") -> None:
        if isinstance(self.made, Claude):
            self.made.result(self.made.call("Read", {"file_path": path}), text)
        else:
            self.run(f"cat {path}", text)

    def edit(self, path: str) -> None:
        made = self.made
        if isinstance(made, Claude):
            made.result(made.call("Write", {"file_path": path, "content": "new"}))
        else:
            made.event(
                "item_completed",
                item={"type": "FileChange", "id": made.name("call"), "status": "completed", "changes": {path: {}}},
            )

    def use(self, fresh: int = 0, output: int = 0, cached: int = 0) -> None:
        if isinstance(self.made, Claude):
            self.made.reply(usage=claude_usage(fresh, output, cached), stop="tool_use")
        else:
            self.made.usage(fresh + cached, output, cached)
            self.made.token_count(fresh + cached, output, cached)

    def fill(self, used_pct: int) -> None:
        self.use(cached=used_pct * (2_000 if self.agent == "claude" else 2_584))

    def minutes(self, *cents: int) -> None:
        """Spend so much in each of the next minutes."""
        for amount in cents:
            self.made.at_ms += 60_000 - self.made.at_ms % 60_000
            for left in range(amount, 0, -90):  # A larger reply would fill the context.
                self.use(output=-(-min(left, 90) * 10_000 // 15))

    def write(self, claude_dir: Path, codex_dir: Path) -> Path:
        return self.made.write(claude_dir if self.agent == "claude" else codex_dir)


def context(work: Work, true: bool) -> None:
    work.fill(80 if true else 49)


def loop(work: Work, true: bool) -> None:
    for at in range(3):
        work.run("make test", f"error: {'no rule' if true or at else 'no file'} after 0.{at}s", failed=True)


def errors(work: Work, true: bool) -> None:
    for at in range(20):
        work.run(f"make part{at}", failed=at < (4 if true else 5))
    for at in range(10):
        work.run(f"make rest{at}", failed=at >= 6)


def spike(work: Work, true: bool) -> None:
    work.minutes(*[84] * 5, *[210 if true else 209] * 3)


def no_edits(work: Work, true: bool) -> None:
    work.edit(f"{work.made.cwd}/a.py")
    work.minutes(*[48] * 20, 40 if true else 39)


def rereads(work: Work, true: bool) -> None:
    for at in range(3):
        if at == 1 and not true:
            work.edit("/srv/demo/a.py")
        work.read("/srv/demo/a.py")


def cache(work: Work, true: bool) -> None:
    for _ in range(6):
        work.use(1_420 if true else 1_400, 10, 580 if true else 600)


SCRIPTS: dict[str, Callable[[Work, bool], None]] = {
    script.__name__: script for script in (context, loop, errors, spike, no_edits, rereads, cache)
}
