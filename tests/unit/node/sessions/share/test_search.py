"""A search that fails tells the asking machine nothing about this one."""

from __future__ import annotations

import io
import json

from node.base.messages.share import AskIndex, Declined
from node.sessions.share import search_process
from node.sessions.share.server import search_index


async def test_the_cause_of_a_failure_stays_in_the_log(tmp_path, caplog):
    (tmp_path / "shop.db").write_bytes(b"no database" * 500)
    assert await search_index(tmp_path, AskIndex("shop", "why?", 5)) == Declined("failed")
    assert "shop.db" in caplog.text


def test_a_path_is_no_project(tmp_path, monkeypatch, capsys):
    (tmp_path / "mesh.db").write_bytes(b"no database" * 500)
    monkeypatch.setattr("signal.alarm", int)
    monkeypatch.setattr("sys.stdin", io.StringIO(json.dumps([str(tmp_path), f"../{tmp_path.name}/mesh", "why?", 5])))
    search_process.main(30)
    assert capsys.readouterr() == ("", "")
