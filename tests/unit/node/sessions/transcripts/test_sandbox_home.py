"""Transcripts in a home that a sandbox can write to."""

import os

import pytest

from node.base.agents.registry import get_agent
from node.sessions.transcripts.confined import FILE_BYTES_MAX
from node.sessions.transcripts.reader import last_rows
from node.sessions.transcripts.sandbox_home import read_home
from tests.integration.node.sessions.test_agent_contract import TIDY
from tests.support.fakes.transcripts import Claude
from tests.support.homes import AGENTS, recorded


@pytest.mark.parametrize("agent", AGENTS)
def test_a_home_is_read_once_and_not_through_a_folder_that_has_become_a_link(tmp_path, agent):
    recorded(tmp_path / "recorded", "opencode2.sql")
    home, (name, output) = tmp_path / "home", TIDY[agent]
    folder = home / get_agent(agent).folder
    os.renames(tmp_path / "recorded" / agent, folder)
    files = set(home.rglob("*"))
    readings, positions, _ = read_home(agent, home, "api", {})
    own = [one for one in readings if one.position.session.startswith(name)]
    assert sum({usage.message_id: usage.output for one in own for usage in one.usages}.values()) == output
    assert {(one.position.state.project, one.decisions, one.seen) for one in readings} == {("api", (), ())}
    assert (read_home(agent, home, "api", positions)[0], set(home.rglob("*"))) == ([], files)
    assert last_rows(agent, own[0].position.path, 1 << 20)
    folder.symlink_to(folder.rename(tmp_path / "outside"))
    assert last_rows(agent, own[0].position.path, 1 << 20) == []
    assert read_home(agent, home, "api", {})[0] == []


@pytest.mark.parametrize("kind", ["pipe", "link", "huge"])
def test_a_transcript_that_is_replaced_by_no_ordinary_file_counts_as_lost(tmp_path, kind):
    made = Claude("s")
    made.reply()
    path, home = made.write(tmp_path / "home/.claude"), tmp_path / "home"
    _, positions, _ = read_home("claude", home, "api", {})
    if kind == "huge":
        os.truncate(path, FILE_BYTES_MAX + 1)
    elif kind == "link":
        path.symlink_to(path.rename(tmp_path / "outside"))
    else:
        path.unlink()
        os.mkfifo(path)
    assert [last_rows("claude", one, 1 << 30) for one in positions] == [[]]
    assert read_home("claude", home, "api", positions) == ([], {}, {("claude", "s")})
