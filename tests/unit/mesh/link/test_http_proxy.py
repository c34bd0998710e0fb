"""The proxy: which addresses go to it, and what is made of its answers."""

from __future__ import annotations

import pytest
import trio.testing

from mesh.base.errors import Unreachable
from mesh.link.address import Address
from mesh.link.http_proxy import Blocked, Proxy, read_proxy


@pytest.mark.parametrize(
    ("host", "exceptions", "is_served"),
    [
        ("a.example.org", "ample.org, example.org:80,.", True),
        ("a.example.org", "localhost, .EXAMPLE.org", False),
        ("example.org", "*.example.org:443", False),
        ("11.0.0.1", "11.1.0.0/16,::1", True),
        ("11.0.0.1", "11.0.0.0/8", False),
        ("11.0.0.1", "*", False),
        ("2e00::1", "[2e00::1]", False),
        *((host, "", False) for host in ("127.0.0.1", "10.0.0.1", "fe80::1", "mini", "mini.local", "a.org b.org")),
    ],
)
def test_only_public_addresses_outside_no_proxy_are_served(host: str, exceptions: str, is_served: bool):
    proxy = read_proxy({"HTTPS_PROXY": "proxy:1", "NO_PROXY": exceptions})
    assert proxy.serves(Address(host, 443)) == is_served


@pytest.mark.parametrize("url", ["socks5://ana:sesame@proxy:1", "http://ana:sesame", "http://ana:sesame@["])
def test_a_wrong_variable_is_not_quoted(url: str):
    with pytest.raises(Blocked) as raised:
        _ = Proxy(url).address
    assert "sesame" not in f"{raised.value!r} {raised.value.__context__} {Proxy(url)}"


@pytest.mark.parametrize(
    ("answer", "said"),
    [
        (b"HTTP/1.1 407 sesame\r\n\r\n", "refuses the user or password (HTTP 407)"),
        (b"HTTP/1.1 503 sesame\r\n\r\n", "did not reach a.org:443 (HTTP 503)"),
        (b"SSH-2.0\r\n\r\n", "did not answer in HTTP"),
        pytest.param(b"HTTP/1.1 200 OK\r\n" * 1000, "did not answer in HTTP", id="endless"),
    ],
)
async def test_only_the_status_of_an_answer_is_repeated(answer: bytes, said: str):
    ours, theirs = trio.testing.memory_stream_pair()
    await theirs.send_all(answer)
    with pytest.raises(Unreachable) as raised:
        await Proxy("http://ana:12/sesame@proxy:1/").tunnel(ours, Address("a.org", 443))
    assert raised.value.message == f"the proxy proxy:1 {said}"


@pytest.mark.parametrize(
    ("environs", "port"),
    [
        ([{"ALL_PROXY": "HTTP://ana:sesame@proxy:1/"}], 1),
        ([{"all_proxy": "proxy:1", "HTTPS_PROXY": "proxy:2", "http_proxy": "proxy:3"}], 2),
        ([{"https_proxy": " ", "all_proxy": "proxy", "ALL_PROXY": "proxy:2"}], 80),
        ([{"ALL_PROXY": "socks5://proxy:1"}, {"HTTPS_PROXY": "proxy:2"}], 2),
        ([{"HTTPS_PROXY": "proxy:1"}, {"https_proxy": "proxy:2"}], 1),
    ],
)
def test_the_most_specific_variable_names_the_proxy(environs: list[dict[str, str]], port: int):
    assert read_proxy(*environs).address == Address("proxy", port)


def test_the_variable_with_an_unusable_proxy_is_named():
    with pytest.raises(Blocked, match="all_proxy does not name"):
        _ = read_proxy({"all_proxy": "socks5://proxy:1"}).address
