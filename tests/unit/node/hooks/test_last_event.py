"""The note of each agent's last hook event."""

from __future__ import annotations

from pathlib import Path

from node.base.home.paths import find_home
from node.hooks.last_event import last_heard, note_heard


def test_an_event_is_not_written_through_a_link(tmp_path: Path):
    home, diary = find_home(str(tmp_path), {}), tmp_path / "diary"
    diary.write_text("mine")
    Path(home.gate_dir).mkdir()
    Path(home.gate_dir, "heard-claude").symlink_to(diary)
    for agent in ("claude", "codex"):
        note_heard(home, agent, "Stop")
    assert (diary.read_text(), list(last_heard(home))) == ("mine", ["codex"])
