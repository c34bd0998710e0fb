"""Addresses of machines behind a web server."""

from __future__ import annotations

import pytest

from mesh.link.address import read_url
from mesh.overlay.dial_policy import dialable


def test_a_url_has_one_spelling():
    assert str(read_url("wss://Example.org:443/a/B/")) == "wss://example.org/a/B"
    assert str(read_url("wss://[2001:db8::1]:8443")) == "wss://[2001:db8::1]:8443"


@pytest.mark.parametrize("rest", ["", "a:0", "a:65536", "u:p@a", "a/../b", "a/b?c", "a/b c", "a/b\n", "a/%2e", "ä.org"])
def test_a_url_holds_only_a_host_and_a_plain_path(rest: str):
    assert read_url(f"wss://{rest}") is None


@pytest.mark.parametrize("host", ["localhost", "127.0.0.1:8443", "127.1", "[::1]", "11.0.0.1"])
def test_a_url_is_judged_by_its_host(host: str):
    assert not dialable(f"wss://{host}/hive", loopback=False, public=False)
