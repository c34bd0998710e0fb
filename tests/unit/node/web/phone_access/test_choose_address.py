"""The choice of the outer listener's place, the kinds of interfaces, and certificates."""

from __future__ import annotations

import os

import pytest
from cryptography.hazmat.primitives import serialization

from mesh.base.clock import read_clock
from mesh.base.errors import Refused
from node.machines.certificates.certificate import Claims, load_certificate
from node.web.phone_access.choose_address import choose_interface, choose_place
from node.web.phone_access.interfaces import Interface, read_kind
from tests.support.fakes.phones import PEM, Authority

CAFE = Interface("wlan0", 2, "other", ("100.64.0.7",))
TAILNET = Interface("tailscale0", 3, "vpn", ("100.101.1.2", "fd7a::1"))
WIREGUARD = Interface("wg0", 4, "vpn", ("fd00::2",))
WORK = Interface("tun0", 5, "vpn", ("10.8.0.6",))
GUESTS = Interface("tap0", 6, "tap", ("10.0.2.1",))


def test_a_lan_is_refused_whatever_its_addresses_and_names():
    lan = [CAFE, GUESTS, Interface("tailscale1", 7, "other", ("100.100.0.1",))]
    with pytest.raises(Refused, match="plain LAN"):
        choose_interface(lan, "")
    for name in ("", "wlan0", "tailscale1"):
        with pytest.raises(Refused, match="plain LAN"):
            choose_place(lan, name, "", 9877)


def test_the_tailnet_is_preferred_and_other_vpns_are_not_guessed_at():
    assert choose_interface([CAFE, WORK, TAILNET], "") == "tailscale0"
    assert choose_interface([CAFE, WIREGUARD], "") == "wg0"
    with pytest.raises(Refused, match="several VPNs are up: wg0, tun0"):
        choose_interface([WIREGUARD, WORK], "")
    with pytest.raises(Refused, match="wg0 is not up"):
        choose_place([WORK], "wg0", "", 9877)
    assert choose_place([WIREGUARD], "wg0", "", 9877).url == "http://[fd00::2]:9877/"


def test_a_certificate_is_served_everywhere_unless_it_is_the_tailnets():
    assert choose_interface([CAFE, TAILNET], "laptop.example.org") == ""
    assert choose_interface([CAFE, TAILNET], "laptop.tail1234.ts.net") == "tailscale0"
    assert choose_place([TAILNET], "tailscale0", "a.ts.net", 9877).addresses == TAILNET.addresses
    assert choose_place([CAFE], "", "laptop.example.org", 443).url == "https://laptop.example.org/"


@pytest.mark.parametrize(
    ("name", "files", "kind"),
    [
        ("wg0", {"uevent": "DEVTYPE=wireguard\nINTERFACE=wg0\n"}, "vpn"),
        ("wg0", {"uevent": "DEVTYPE=wireguard\n", "ifindex": "9\n"}, "other"),
        ("tailscale0", {"tun_flags": "0x5001\n"}, "vpn"),
        ("tap0", {"tun_flags": "0x1002\n"}, "tap"),
        ("clat", {"tun_flags": "0x1001\n"}, "other"),
        ("wwan0", {"uevent": "DEVTYPE=wwan\n"}, "other"),
    ],
)
def test_the_kind_of_an_interface_is_the_kernels_word(tmp_path, name, files, kind):
    (tmp_path / name).mkdir()
    for file, text in ({"ifindex": "4\n"} | files).items():
        (tmp_path / name / file).write_text(text)
    assert read_kind(name, 4, str(tmp_path)) == kind


def test_a_certificate_must_be_for_the_host():
    claims = Claims(("*.example.test", "laptop.ts.net", "fd00::1"), 0, 1)
    assert [claims.host(host) for host in ("", "Mini.example.test", "fd00:0::1")] == [
        "laptop.ts.net",
        "mini.example.test",
        "fd00::1",
    ]
    for host in ("example.test", "a.b.example.test", "a/b.example.test", "*.example.test", "10.0.0.1"):
        with pytest.raises(Refused, match="the certificate is for"):
            claims.host(host)


def test_each_fault_of_the_files_is_named(tmp_path, monkeypatch):
    authority = Authority(tmp_path)
    monkeypatch.setenv("SSL_CERT_FILE", os.devnull)
    monkeypatch.setenv("SSL_CERT_DIR", str(tmp_path))
    authority.issue("a.test")
    old_key = authority.key_file.rename(tmp_path / "old")
    authority.issue("a.test", days=(-90, -1))
    certificate, key = authority.certificate_file, authority.key_file
    locked = serialization.load_pem_private_key(key.read_bytes(), None).private_bytes(
        PEM, serialization.PrivateFormat.PKCS8, serialization.BestAvailableEncryption(b"x")
    )
    (tmp_path / "locked").write_bytes(locked)
    os.mkfifo(tmp_path / "pipe")
    faults = {
        (certificate, old_key): "is not the key of",
        (key, key): "holds no certificate",
        (certificate, ""): "no usable key",
    }
    for files, said in (
        faults | {(certificate, tmp_path / "locked"): "passphrase", (tmp_path / "pipe", key): "names no file"}
    ).items():
        with pytest.raises(Refused, match=said):
            load_certificate(*map(str, files))
    with pytest.raises(Refused, match="expired at"):
        load_certificate(str(certificate), str(key)).claims.check_period(read_clock().wall_ms)
    authority.issue("a.test")
    (tmp_path / "both").write_bytes(
        b"# renewed\r\n" + (key.read_bytes() + certificate.read_bytes()).replace(b"\n", b"\r\n")
    )
    (tmp_path / "link").symlink_to("both")
    assert not load_certificate(str(tmp_path / "link"), "").is_trusted
    monkeypatch.setenv("SSL_CERT_FILE", str(authority.file))
    assert load_certificate(str(tmp_path / "link"), "").is_trusted
