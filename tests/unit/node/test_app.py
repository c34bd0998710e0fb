"""The node's list of features, and the names in it that others rely on."""

from __future__ import annotations

import json
from contextlib import asynccontextmanager
from functools import partial
from importlib.util import find_spec
from operator import attrgetter
from pathlib import Path
from types import SimpleNamespace

import trio

from mesh.base.errors import Refused
from mesh.base.names import NodeId
from node import app
from node.app import FEATURES, Inside
from node.base.features import Node
from node.base.home.lock import make_home
from node.base.home.paths import control_address, find_home
from node.base.operations.call import Call
from node.base.supervisor import unfilled
from node.hooks import command as hook_command
from node.hooks.mcp import command as mcp_command
from node.inbox.feature import INBOX
from node.learning.feature import HIVE
from node.tasks.feature import TASKS
from tests.support.fakes.operations import OPERATIONS
from tests.support.fakes.plain_node import open_plain_node

ROOT = Path(__file__).parents[3]


def test_operations_and_their_rights_change_only_on_purpose():
    """A new operation is added to the file by hand, so that somebody has decided what agents may do with it."""
    fields = ("agents", "person_only", "command", "shows_presence")
    declared = {
        name: {key: value for key in fields if (value := getattr(one, key))} for name, one in OPERATIONS.items()
    }
    for feature in FEATURES:
        for name in feature.wraps:
            declared[name].setdefault("wrapped_by", []).append(feature.name)
    assert declared == json.loads((ROOT / "tests/support/vectors/operations.json").read_text()), (
        "edit that file by hand"
    )


async def test_every_feature_loads_and_has_the_handlers_that_it_declares(tmp_path, monkeypatch):
    async with open_plain_node(tmp_path, monkeypatch) as inside:
        late = [feature for feature in FEATURES if isinstance(feature.open, str)]
        assert [feature.open for feature in late if inside.node.find(feature) is not None] == []
        for feature in FEATURES:
            service = await inside.node.load(feature)
            methods = [one.handler for one in feature.operations] + [
                one for one in feature.serves.values() if isinstance(one, str)
            ]
            assert all(callable(attrgetter(method)(service)) for method in methods)


async def test_every_declared_wrapper_and_every_guard_is_in_place(tmp_path, monkeypatch):
    wrapped, wrap = [], Node.wrap
    monkeypatch.setattr(Node, "wrap", lambda node, name, wrapper: (wrapped.append(name), wrap(node, name, wrapper)))
    async with open_plain_node(tmp_path, monkeypatch) as inside:
        assert sorted(wrapped) == sorted(name for feature in FEATURES for name in feature.wraps)
        node = inside.node
        brakes = node.get(TASKS).context.brakes
        services = [brakes, *(service for feature in FEATURES if (service := node.find(feature)) is not None)]
        slots = [(type(one), name, value) for one in services for name, value in getattr(one, "__dict__", {}).items()]
        assert [(kind, name) for kind, name, value in slots if value is unfilled] == []
        assert brakes._unfilled == set()


async def test_the_guards_that_a_feature_adds_to_a_lower_one_are_connected(tmp_path, monkeypatch):
    """Each has a test of its own, and without this connection nothing would call it."""

    def names(functions) -> set[str]:
        return {getattr(one, "func", one).__qualname__ for one in functions}

    async with open_plain_node(tmp_path, monkeypatch) as inside:
        node, context = inside.node, inside.node.get(TASKS).context
        assert names(context.brakes.at_offer) >= {"Holds.wait_for_worker"}
        assert names(context.brakes.at_start) >= {"_wait_for_restart"}
        assert names(context.brakes.at_result) >= {"_prepare_exclusive.<locals>.check_result"}
        assert names([context.space.drop_declined]) == {"drop_everywhere"}
        assert names([node.get(INBOX).items.before_yes]) == {"BackgroundSnapshots.renew_now"}
        assert names(node.on_resume) >= {"ShareTable.suspend", "AccessHandlers.apply"}
        assert names(node.get(HIVE).on_forget) >= {"erase_in_replaced", "LessonFileHandlers.remove"}


def test_the_paths_that_installed_versions_use_stay():
    """Plugins start the two scripts, and an installed version imports the three modules from the tree that
    replaces it.
    """
    assert (f"{ROOT}/node/hooks/start.py", f"{ROOT}/node/mcp/start.py") == (hook_command.SCRIPT, mcp_command.SCRIPT)
    assert Path(hook_command.SCRIPT).is_file()
    assert Path(mcp_command.SCRIPT).is_file()
    assert all(map(find_spec, ("node.hooks.program", "node.cli.entry", "node.app")))


async def test_the_rights_of_an_open_node_follow_its_members_and_their_keys(tmp_path, monkeypatch):
    other, renewed = NodeId(b"o" * 16), NodeId(b"r" * 16)
    async with open_plain_node(tmp_path, monkeypatch) as inside:
        live = inside.node.live
        assert live.decided.state.trusted == {}, "the migrations have run"
        with monkeypatch.context() as patch:
            patch.setattr(app, "own_keys", lambda replica: [other])
            patch.setattr(type(inside.node.replica.members_now), "lineage_of", lambda _, key: [key, renewed])
            assert ("runs", other) in live.must_ask()
            assert live.keys_of(other) == [other, renewed]


async def test_a_running_node_checks_its_callers_and_leaves_no_token(tmp_path, monkeypatch):
    home, ready, ran = find_home(str(tmp_path), {}), trio.Event(), []
    make_home(home)
    home.api_token_file.write_text("token")

    def admit(call: Call) -> None:
        raise Refused("not for agents")

    async def invite(call: Call) -> None:
        ran.append(call)

    @asynccontextmanager
    async def open_small_node(*_):
        node = SimpleNamespace(handlers={"invite": invite}, get=lambda feature: SimpleNamespace(admit=admit))
        yield Inside(node, trio.Event())

    monkeypatch.setattr(app, "open_node", open_small_node)
    monkeypatch.setattr(Inside, "facts", lambda inside: {})
    with trio.fail_after(20):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(partial(app.run_node, home, None, {}, guard=None, on_ready=lambda facts: ready.set()))
            await ready.wait()
            async with await trio.open_unix_socket(control_address(home)) as stream:
                await stream.send_all(b'{"v": 1, "verb": "invite"}\n')
                reply = b"".join([piece async for piece in stream])
            nursery.cancel_scope.cancel()
    assert (ran, json.loads(reply)["error"]["message"]) == ([], "not for agents")
    assert not home.api_token_file.exists()
