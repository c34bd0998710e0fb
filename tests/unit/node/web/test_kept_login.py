"""Where a browser may keep a page's token."""

from __future__ import annotations

import pytest

from node.base.config.addresses import Endpoint
from node.web.listener_rules import Entrance, keeping_origin

ENTRANCE, HERE = Entrance(frozenset(), frozenset({"page"})), Endpoint("127.0.0.1", 9876)


@pytest.mark.parametrize("name", ["chrome", "firefox-esr", "Google Chrome Helper", "com.apple.WebKit.Networking"])
def test_a_browser_keeps_it_only_under_the_nodes_own_loopback_address(name: str):
    assert keeping_origin(ENTRANCE, HERE, [name]) == "http://127.0.0.1:9876"
    assert keeping_origin(ENTRANCE, Endpoint("::1", 9876), [name]) == "http://[::1]:9876"
    assert keeping_origin(ENTRANCE, Endpoint("192.0.2.1", 9876), [name]) is None


@pytest.mark.parametrize("names", [[], [""], ["sshd-session"], ["node"], ["socat"], ["operator"], ["chrome", "sshd"]])
def test_nothing_is_kept_behind_what_may_forward_a_port(names: list[str]):
    assert keeping_origin(ENTRANCE, HERE, names) is None
