"""The share of corrections, failures and facts that repeat an earlier one:
``python -m tests.bench.bench_repeats FOLDER [--show N]``.

Each folder in FOLDER is one project, with transcripts of Claude Code or Codex at any depth; ``~/.claude/projects`` is
like that. A sighting repeats if another session of its project had the same topic before. Nothing is stored.
"""

from __future__ import annotations

import argparse
import random
from collections import Counter
from pathlib import Path

from hive.shell.pattern import pattern_of, tool_name
from hive.unit import ARTIFACT, FAILURE, LESSON
from node.sessions.transcripts.failures_and_corrections import REPEAT_MS, Origin, Stored
from node.sessions.transcripts.reader import TranscriptFile, read_new


def read(path: Path, project: str, counts: Counter[str]) -> list[Stored]:
    agent, helper = "codex" if path.name.startswith("rollout-") else "claude", path.name.startswith("agent-")
    found = read_new(
        TranscriptFile(str(path), agent, "" if helper else path.stem, helper, 0, 1, 0, 0), None, 1 << 40, str
    )
    if found is None:
        return []
    origin = Origin(agent, found.position.session, project, found.position.state.folder or "")
    counts.update(f"calls {outcome}" for _, outcome, _, _ in found.outcomes)
    counts.update(transcripts=1, bytes=found.bytes_read, fixes=len(found.fixes))
    fixes = {source: text for source, _, text in map(origin.fix, found.fixes)}
    rows = [row._replace(fix=fixes.get(row.source, "")) for row in origin.stored(found.sightings)]
    for one in found.answers:
        if one.verdict == "deny" and (
            pattern := pattern_of(tool_name(one.tool), one.subject, folder=one.cwd or "", denied=True)
        ):
            rows.append(
                Stored(
                    origin.source(one.call_id),
                    f"{project} {one.tool} {pattern}".encode(),
                    "denial",
                    project,
                    one.at_ms,
                    *origin[:2],
                )
            )
    return rows


def repeats(rows: list[Stored], within_ms: float) -> list[Stored]:
    last: dict[bytes | None, Stored] = {}
    found = []
    for row in rows:
        if (before := last.get(row.topic)) and before.session != row.session and row.at_ms - before.at_ms <= within_ms:
            found.append(row)
        last[row.topic] = row
    return found


def main(words: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n", maxsplit=1)[0])
    parser.add_argument("folder", type=Path)
    parser.add_argument("--show", type=int, default=0, help="print so many random ones of each kind, to judge them")
    options = parser.parse_args(words)
    counts: Counter[str] = Counter()
    paths = sorted(options.folder.rglob("*.jsonl"))
    found = {
        row.source: row
        for path in paths
        for row in read(path, (*path.relative_to(options.folder).parts[:-1], "all")[0], counts)
    }
    print(", ".join(f"{count} {name}" for name, count in counts.items()) or "no transcripts")
    for name, category in {"corrections": LESSON, "failures": FAILURE, "facts": ARTIFACT, "denials": "denial"}.items():
        rows = sorted((row for row in found.values() if row.category == category), key=lambda row: row.at_ms)
        ever, soon = repeats(rows, float("inf")), repeats(rows, REPEAT_MS)
        share, topics = len(ever) / max(1, len(rows)), len({row.topic for row in soon})
        print(
            f"{name}: {len(rows)}, of which {len(ever)} ({share:.0%}) repeat; "
            f"{len(soon)} within 14 days, in {topics} topics"
        )
        learned = list({row.topic: row for row in (rows if category == LESSON else soon) if row.text}.values())
        for row in random.Random(1).sample(learned, min(options.show, len(learned))):
            print(f"  {row.pattern}: {row.text} {row.fix}")


if __name__ == "__main__":
    main()
