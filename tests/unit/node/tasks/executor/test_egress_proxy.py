"""The refusal of a host that a task may not reach. Words stand for addresses, and no socket can be made."""

from __future__ import annotations

import socket
from types import SimpleNamespace

import pytest

from mesh.base.errors import Refused
from node.tasks.executor import egress_proxy
from node.tasks.executor.egress_proxy import Destination, connect_out


@pytest.mark.parametrize(("address", "is_offered"), [("private", True), ("metadata", False)])
def test_a_private_host_is_refused_and_only_one_without_a_clouds_keys_is_offered_for_the_settings(
    monkeypatch: pytest.MonkeyPatch, address: str, is_offered: bool
):
    noted: list[str] = []
    found = [(0, 0, 0, "", (address, 80))]
    resolver = SimpleNamespace(SOCK_STREAM=socket.SOCK_STREAM, getaddrinfo=lambda *_, **options: found)
    monkeypatch.setattr(egress_proxy, "socket", resolver)
    monkeypatch.setattr(egress_proxy, "_is_open", "public".__eq__)
    monkeypatch.setattr(egress_proxy, "is_metadata", "metadata".__eq__)
    monkeypatch.setattr(egress_proxy, "_note", noted.append)
    with pytest.raises(Refused, match="is not a public address") as caught:
        connect_out(Destination("wiki.invalid", 80, b""), frozenset(), frozenset())
    assert ("tasks.network_allow" in caught.value.message, bool(noted)) == (is_offered, is_offered)
