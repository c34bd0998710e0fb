"""A whole node in the test's event loop, without peers and without a control socket."""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager
from pathlib import Path

import pytest
import trio

from node.app import Inside, open_node
from node.base.config.settings import load_settings
from node.base.home.lock import make_home
from node.base.home.paths import find_home
from node.base.operations.caller import CallerGuard


def open_plain_node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AbstractAsyncContextManager[Inside]:
    monkeypatch.setenv("HOME", str(tmp_path))
    home = find_home(str(tmp_path / "h"), {})
    make_home(home)
    home.config_file.write_text('listen = ["127.0.0.1:0"]\ndiscovery = false\n[api]\nlisten = "off"\n')
    settings = load_settings(home, {"HOME": str(tmp_path)}, {})
    return open_node(home, settings, {}, CallerGuard(frozenset()), trio.Event())
