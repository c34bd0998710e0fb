"""Rules of the egress proxy: allowed addresses and valid requests."""

from __future__ import annotations

import ipaddress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.base.errors import Refused
from node.base.config.egress_rules import (
    HEAD_BYTES_MAX,
    Destination,
    is_in_subnets,
    is_metadata,
    is_place,
    is_public,
    read_head_untrusted,
)


@pytest.mark.parametrize(
    "address", ["8.8.8.8", "1.1.1.1", "203.0.113.80", "2606:4700::1111", "::ffff:8.8.8.8", "2002:808:808::1"]
)
def test_public_addresses(address: str):
    assert is_public(address)


@pytest.mark.parametrize(
    "address",
    [
        "127.0.0.1",
        "127.255.255.254",
        "0.0.0.0",
        "10.1.2.3",
        "172.16.0.1",
        "172.31.255.255",
        "192.168.1.1",
        "100.64.0.1",
        "169.254.169.254",
        "224.0.0.251",
        "255.255.255.255",
        "::",
        "::1",
        "fe80::1",
        "fe80::1%eth0",
        "fd00::1",
        "ff02::fb",
        "fec0::1",
        "::ffff:127.0.0.1",
        "::ffff:10.0.0.1",
        "::127.0.0.1",
        "64:ff9b::7f00:1",
        "64:ff9b::a9fe:a9fe",
        "2002:7f00:1::",
        "2002:a9fe:a9fe::",
        "2001:0:7f00:1::",
        "name",
        "",
        "127.1",
        "0x7f.1",
    ],
)
def test_addresses_of_this_machine_and_its_networks_are_not_public(address: str):
    """Loopback, link-local, private, carrier and overlay addresses, in every notation."""
    assert not is_public(address)


@given(st.ip_addresses(v=4), st.sampled_from(["{}", "::ffff:{}", "2002:{:02x}{:02x}:{:02x}{:02x}::1"]))
def test_an_address_is_recognized_in_every_notation(address: ipaddress.IPv4Address, form: str):
    written = form.format(*(address.packed if "x" in form else [address]))
    assert is_public(written) == is_public(str(address))


@given(st.ip_addresses())
def test_private_addresses_of_the_standard_library_are_not_public_except_documentation_ranges(
    address: ipaddress.IPv4Address | ipaddress.IPv6Address,
):
    books = [
        ipaddress.ip_network(one)
        for one in (
            "192.0.2.0/24",
            "198.51.100.0/24",
            "203.0.113.0/24",
            "2001::/23",
            "2001:db8::/32",
            "3fff::/20",
            "192.88.99.0/24",
        )
    ]
    if is_public(str(address)) and not any(address.version == one.version and address in one for one in books):
        inner = getattr(address, "sixtofour", None)
        assert inner is not None or address.is_global


def test_requests():
    assert read_head_untrusted(b"CONNECT PyPI.org:443 HTTP/1.1\r\nHost: x\r\n\r\n") == Destination("pypi.org", 443, b"")
    assert read_head_untrusted(b"CONNECT [2606:4700::1]:8443 HTTP/1.1\r\n\r\n") == Destination(
        "2606:4700::1", 8443, b""
    )
    plain = read_head_untrusted(
        b"GET http://example.org/a?b HTTP/1.1\r\nHost: example.org\r\nProxy-Authorization: x\r\n"
        b"Connection: keep-alive\r\nA: b\r\n\r\n"
    )
    assert plain == Destination(
        "example.org", 80, b"GET /a?b HTTP/1.1\r\nHost: example.org\r\nA: b\r\nConnection: close\r\n\r\n"
    )
    assert read_head_untrusted(b"GET http://example.org:81 HTTP/1.0\r\n\r\n").head.startswith(b"GET / HTTP/1.1\r\n")


@pytest.mark.parametrize(
    "head",
    [
        b"",
        b"\r\n\r\n",
        b"GET / HTTP/1.1\r\n\r\n",
        b"GET https://x/ HTTP/1.1\r\n\r\n",
        b"GET file:///etc/passwd HTTP/1.1\r\n\r\n",
        b"CONNECT x:0 HTTP/1.1\r\n\r\n",
        b"CONNECT x:65536 HTTP/1.1\r\n\r\n",
        b"CONNECT a@b:1 HTTP/1.1\r\n\r\n",
        b"CONNECT : HTTP/1.1\r\n\r\n",
        b"CONNECT x:1 HTTP/3\r\n\r\n",
        b"CONNECT  x:1 HTTP/1.1\r\n\r\n",
        b"get http://x/ HTTP/1.1\r\n\r\n",
        b"CONNECT x:1 HTTP/1.1",
        b"GET http:///x HTTP/1.1\r\n\r\n",
        b"GET http://a b/ HTTP/1.1\r\n\r\n",
        b"x" * HEAD_BYTES_MAX + b"\r\n\r\n",
    ],
)
def test_invalid_requests(head: bytes):
    with pytest.raises(Refused) as refused:
        read_head_untrusted(head)
    assert refused.value.reason == "malformed"


def test_allowed_hosts():
    wanted = Destination("mirror.lan", 8080, b"")
    assert wanted.is_named(frozenset({"mirror.lan"}))
    assert wanted.is_named(frozenset({"mirror.lan:8080"}))
    assert not wanted.is_named(frozenset({"mirror.lan:80", "lan", "mirror"}))
    assert Destination("fd00::1", 1, b"").is_named(frozenset({"[fd00::1]:1"}))
    assert [
        is_place(text) for text in ("mirror.lan", "10.0.0.1:80", "[fd00::1]:1", "a b", "x:0", "http://x", "x:99999", "")
    ] == [True] * 3 + [False] * 5


def test_the_addresses_of_metadata_services_are_known_so_that_no_hint_advises_them():
    assert [is_metadata(one) for one in ("169.254.169.254", "fd00:ec2::254", "192.168.1.9", "127.0.0.1")] == [
        True,
        True,
        False,
        False,
    ]


def test_a_domain_includes_no_name_that_only_ends_like_it():
    hosts = ("api.models.invalid", "othermodels.invalid")
    assert [Destination(host, 443, b"").is_within(["models.invalid"]) for host in hosts] == [True, False]


def test_a_whole_head_beyond_the_limit_is_refused():
    with pytest.raises(Refused, match="too long"):
        read_head_untrusted(b"CONNECT models.invalid:443 HTTP/1.1\r\nA: %s\r\n\r\n" % (b"a" * HEAD_BYTES_MAX))


def test_the_neighbours_of_a_public_address_of_this_machine_are_recognised():
    own = [("2001:db8:0:1::5", 128), ("203.0.113.5", 24)]
    addresses = ("2001:db8:0:1::6", "::ffff:203.0.113.6", "2001:db8:0:2::6", "198.51.100.6")
    assert [is_in_subnets(address, own) for address in addresses] == [True, True, False, False]
