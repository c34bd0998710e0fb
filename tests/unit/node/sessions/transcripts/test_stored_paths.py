"""Tests of paths with a secret in one of their names."""

from __future__ import annotations

from node.sessions.transcripts.stored_paths import concealed, revealed


def test_a_name_with_a_secret_is_found_again_only_while_it_exists(tmp_path):
    folder = tmp_path / "password=hunter2"
    stored = concealed(f"{folder}/a.py")
    assert "hunter2" not in stored
    assert "hunter2" not in revealed(stored)
    assert concealed(stored) == stored
    folder.mkdir()
    assert revealed(stored) == f"{folder}/a.py"
    assert revealed("/\0/<00000000>") == "/\0/<00000000>"
