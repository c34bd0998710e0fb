"""The node's list of features, and the names in it that others rely on."""

from __future__ import annotations

import json
from importlib.util import find_spec
from operator import attrgetter
from pathlib import Path

import trio

from node.app import FEATURES, open_node
from node.base.config.settings import load_settings
from node.base.home.lock import make_home
from node.base.home.paths import find_home
from node.base.operations.caller import CallerGuard
from node.hooks import command as hook_command
from node.hooks.mcp import command as mcp_command
from tests.fakes.operations import OPERATIONS

ROOT = Path(__file__).parents[3]


def test_operations_and_their_rights_change_only_on_purpose():
    """A new operation is added to the file by hand, so that somebody has decided what agents may do with it."""
    fields = ("agents", "person_only", "command", "shows_presence")
    declared = {
        name: {key: value for key in fields if (value := getattr(one, key))} for name, one in OPERATIONS.items()
    }
    assert declared == json.loads((ROOT / "tests/vectors/operations.json").read_text()), "edit that file by hand"


async def test_every_feature_loads_and_has_the_handlers_that_it_declares(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    home = find_home(str(tmp_path / "h"), {})
    make_home(home)
    home.config_file.write_text('listen = ["127.0.0.1:0"]\ndiscovery = false\n[api]\nlisten = "off"\n')
    settings = load_settings(home, {"HOME": str(tmp_path)}, {})
    async with open_node(home, settings, {}, CallerGuard(frozenset()), trio.Event()) as inside:
        late = [feature for feature in FEATURES if isinstance(feature.open, str)]
        assert [feature.open for feature in late if inside.node.find(feature) is not None] == []
        for feature in FEATURES:
            service = await inside.node.load(feature)
            methods = [one.handler for one in feature.operations] + [
                one for one in feature.serves.values() if isinstance(one, str)
            ]
            assert all(callable(attrgetter(method)(service)) for method in methods)


def test_the_paths_that_installed_versions_use_stay():
    """Plugins start the two scripts, and an installed version imports the three modules from the tree that
    replaces it.
    """
    assert (f"{ROOT}/node/hooks/start.py", f"{ROOT}/node/mcp/start.py") == (hook_command.SCRIPT, mcp_command.SCRIPT)
    assert Path(hook_command.SCRIPT).is_file()
    assert Path(mcp_command.SCRIPT).is_file()
    assert all(map(find_spec, ("node.hooks.program", "node.cli.entry", "node.app")))
