"""Which addresses count as lost, and which the person chose."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from mesh.discovery.interfaces import LocalAddress
from node.machines.query_server.dead_links import lost_address, may_answer

OWN = [LocalAddress("eth0", 2, "10.0.0.52", 24, True)]


def settings(listen: str, host: str) -> SimpleNamespace:
    return SimpleNamespace(query_serve=SimpleNamespace(host=listen, port=8787), query_host=host, query_allowed_hosts=())


@pytest.mark.parametrize(
    ("listen", "host", "lost"),
    [
        ("10.0.0.22", "", "10.0.0.22"),
        ("10.0.0.22", "10.0.0.22", "10.0.0.22"),
        ("10.0.0.52", "10.0.0.22", "10.0.0.22"),
        ("fd00::5", "[fd00::5]", "fd00::5"),
        ("10.0.0.52", "10.0.0.52", None),
        ("10.0.0.52", "203.0.113.5", None),
        ("10.0.0.52", "https://10.0.0.22", None),
        ("10.0.0.22", "docs.example.org", None),
        ("0.0.0.0", "10.0.0.1", None),
        ("127.0.0.2", "", None),
    ],
)
def test_only_the_machines_own_address_can_be_lost(listen: str, host: str, lost: str | None):
    assert lost_address(settings(listen, host), None, OWN) == lost


@pytest.mark.parametrize(
    ("url", "works"),
    [
        ("https://10.0.0.52:8787", True),
        ("https://10.0.0.22:8787", False),
        ("https://10.0.0.52:8788", False),
        ("http://10.0.0.52:8787", False),
        ("https://old.example.org:8787", False),
    ],
)
def test_a_new_name_leaves_links_with_the_machines_address_alive(url: str, works: bool):
    assert may_answer(url, "https://new.example.org:8787", settings("0.0.0.0", "new.example.org"), OWN) == works
