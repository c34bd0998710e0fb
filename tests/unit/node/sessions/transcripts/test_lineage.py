"""Rewinds and forks, in the forms that Claude Code and Codex write."""

from __future__ import annotations

from pathlib import Path

from node.sessions.transcripts.lineage import Inherited, Lineage, read_lineage
from tests.support.fakes.transcripts import START_MS, Codex, compact, fake_uuid, stamp


def prompt_line(own: str, parent: str, second: int) -> str:
    row = {"parentUuid": parent, "isSidechain": False, "promptId": own, "type": "user"}
    return compact(row | {"uuid": own, "timestamp": stamp(START_MS + 1000 * second)}) + "\n"


def rewound_seconds(path: Path) -> list[int]:
    lineage = read_lineage("claude", [str(path)], in_sandbox=False)
    return [second for second in range(8) if lineage.is_rewound(START_MS + 1000 * second)]


def test_a_second_prompt_after_the_same_line_takes_back_all_since_the_first(tmp_path: Path) -> None:
    path = tmp_path / "s.jsonl"
    path.write_text(prompt_line("first", "start", 1) + prompt_line("abandoned", "reply", 3))
    assert rewound_seconds(path) == []
    with path.open("a") as file:
        file.write(prompt_line("instead", "reply", 6))
    assert rewound_seconds(path) == rewound_seconds(path) == [3, 4, 5]
    path.write_text(prompt_line("first", "start", 1))
    assert rewound_seconds(path) == []


def write_parent(folder: Path) -> tuple[Codex, str, int]:
    """Write a session of two turns; returns it with its file, and the length of the first turn in that."""
    parent = Codex("parent")
    parent.start("first")
    end_bytes = len(parent.text.encode())
    parent.start("abandoned")
    return parent, str(parent.write(folder)), end_bytes


def test_a_rewind_of_codex_takes_back_what_follows_its_base(tmp_path: Path) -> None:
    parent, path, end_bytes = write_parent(tmp_path)
    base = {"thread_id": parent.session, "end_byte_offset": end_bytes}
    later = Codex("parent", at_ms=parent.at_ms, history_base=base)
    segment = Path(path.replace(".jsonl", f"_{fake_uuid('segment')}.jsonl"))
    segment.write_text(later.text)
    lineage = read_lineage("codex", [path, str(segment)], in_sandbox=False)
    assert [lineage.is_rewound(at_ms) for at_ms in (START_MS + 1, parent.at_ms, later.at_ms)] == [False, True, False]
    assert not lineage.inherited


def test_a_fork_of_codex_inherits_its_base_unless_it_was_written_in_a_sandbox(tmp_path: Path) -> None:
    parent, path, end_bytes = write_parent(tmp_path)
    base = {"thread_id": parent.session, "end_byte_offset": end_bytes}
    fork = str(Codex("fork", at_ms=parent.at_ms, history_base=base).write(tmp_path))
    assert read_lineage("codex", [fork], in_sandbox=False) == Lineage([Inherited(path, end_bytes)], [])
    assert read_lineage("codex", [fork], in_sandbox=True) == Lineage()
