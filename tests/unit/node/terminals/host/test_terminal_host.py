"""The parts of a terminal's own machine that need no process, with what a sandbox or another machine may hand them."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest
import trio

from mesh.base.errors import OurFault, PeerFault, Refused, Usage
from node.base.messages.agent_config import ConfigFile
from node.base.messages.tasks import KIND_TERMINAL, TaskSpec
from node.base.messages.terminals import TERMINAL_MESSAGES, OrderDone, TerminalSpec
from node.base.messages.transfer import ResultChunk
from node.tasks.agent.config import write_home
from node.tasks.state.result import ResultHeader
from node.terminals.fetch_changes import _receive
from node.terminals.host.changes import version_of
from node.terminals.host.host import TerminalHost
from node.terminals.host.sandbox_hooks import SESSIONS_MAX, SandboxHooks, _Served
from node.terminals.host.start_folder import Places
from node.terminals.terminal import NoSuchTerminal, error_of


async def test_an_order_outlasts_its_caller_keeps_others_out_and_ends_with_the_node(autojump_clock):
    done = []

    async def work():
        await trio.sleep(10)
        done.append(trio.current_time())

    async with trio.open_nursery() as nursery:
        host = TerminalHost(*[None] * 9, nursery)
        with trio.move_on_after(1):
            await host._alone("key", work)
        with pytest.raises(Refused, match="just now"):
            await host._alone("key", work)
        await trio.sleep(20)
        nursery.start_soon(host._alone, "key", trio.sleep_forever)
        await trio.sleep(1)
        nursery.cancel_scope.cancel()
    assert done == [10]


async def test_a_named_folder_is_below_the_home_there_and_must_exist(tmp_path):
    places = Places(
        SimpleNamespace(
            environment={"HOME": str(tmp_path)}, directory=SimpleNamespace(me=SimpleNamespace(name="mini"))
        ),
        lambda _: (),
    )
    spec = TaskSpec(KIND_TERMINAL, (b"shell",), "", None, None, 1, terminal=TerminalSpec("shell"))
    assert await places.find(spec) == tmp_path
    with pytest.raises(Usage, match=f"mini has no folder {tmp_path}/a$"):
        await places.find(replace(spec, terminal=TerminalSpec("shell", path=b"~/b/../a")))
    for project in ("..", "**", "a\0b", "/"):
        with pytest.raises(Refused, match="no checkout"):
            await places.find(replace(spec, project=project))


def test_a_login_is_not_written_through_links_that_a_sandbox_left(tmp_path):
    home, outside = tmp_path / "home", tmp_path / "outside"
    home.mkdir()
    outside.mkdir()
    (home / "state").symlink_to(outside / "state")
    (home / "folder").symlink_to(outside)
    write_home(home, [ConfigFile("state", b"new")])
    with pytest.raises(OSError, match="folder"):
        write_home(home, [ConfigFile("folder/login", b"key")])
    assert (home / "state").read_bytes() == b"new"
    assert not list(outside.iterdir())


def test_a_sandbox_claims_no_session_from_elsewhere_and_only_so_many():
    listed = [SimpleNamespace(body=SimpleNamespace(session="theirs"))]
    watcher = SimpleNamespace(listed=lambda: listed, has_transcript=lambda agent, session: session == "unlisted")
    hooks, served = SandboxHooks(None, None, watcher), _Served(None, "/tree")
    for session in ("theirs", "unlisted", "../a", *map(str, range(SESSIONS_MAX + 1))):
        hooks._claim(served, SimpleNamespace(agent="claude", session=session))
    assert served.sessions == list(map(str, range(SESSIONS_MAX)))


def test_commits_on_other_branches_count_as_changes():
    nothing = ResultHeader("", "", "", "", frozenset(), 0)
    assert version_of(nothing) == ""
    assert (
        len(
            {
                version_of(one)
                for one in (
                    nothing,
                    replace(nothing, tip="a"),
                    replace(nothing, tip="a", unmerged="b"),
                    replace(nothing, unmerged="b"),
                )
            }
        )
        == 4
    )


async def test_changes_with_a_gap_are_refused(tmp_path):
    post, channel = trio.open_memory_channel(3)
    for message in (ResultChunk(0, b"a"), ResultChunk(2, b"c"), OrderDone()):
        post.send_nowait(TERMINAL_MESSAGES.encode(message))
    with pytest.raises(PeerFault):
        await _receive(SimpleNamespace(free_bytes=lambda _: 1 << 40, folder=tmp_path), channel, tmp_path / "result")


@pytest.mark.parametrize(
    ("reason", "family"),
    [("usage", Usage), ("unknown_terminal", NoSuchTerminal), ("", OurFault), ("of_a_later_version", Refused)],
)
def test_another_machines_failure_keeps_its_kind(reason, family):
    assert type(error_of(reason, "text")) is family
