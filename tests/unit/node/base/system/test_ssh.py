"""No text for a machine becomes an option of ``ssh`` or a word of a shell."""

from __future__ import annotations

from pathlib import Path

import pytest

from mesh.base.errors import Usage
from node.base.system.ssh import SshTarget, open_ssh, parse_target


def test_a_target_is_only_a_user_a_host_and_a_port():
    assert parse_target("ssh://ana@mini:2222") == SshTarget("ana@mini", 2222)
    for text in ("-v", "mini;id", "$(id)@mini"):
        with pytest.raises(Usage):
            parse_target(text)


def test_an_option_is_no_destination(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv("PATH", str(tmp_path))  # No ssh can start.
    with pytest.raises(Usage), open_ssh("-v", batch=True):
        pass
