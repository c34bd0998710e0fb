import datetime

import pytest
from cryptography.hazmat.primitives import serialization

from mesh.base.errors import Damaged, Usage
from query.server.address import PublicAddress, read_address, write_address
from query.server.endpoint import EndpointOptions, open_endpoint
from query.server.self_signed import LIFE, keep_certificate

NOW = datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC)


def public(folder, **options) -> PublicAddress:
    with open_endpoint(EndpointOptions("127.0.0.1:0", **options), folder) as endpoint:
        return endpoint.public._replace(
            url=endpoint.public.url.replace(f":{endpoint.listener.getsockname()[1]}", ":PORT")
        )


@pytest.mark.parametrize(
    ("names", "tls", "url"),
    [
        ([], False, "http://127.0.0.1:PORT"),
        (["localhost"], False, "http://localhost:PORT"),
        (["A.test", "b.test"], False, "https://a.test"),
        (["a.test:444"], False, "https://a.test:444"),
        (["http://a.test/"], False, "http://a.test"),
        (["a.test"], True, "https://a.test:PORT"),
        (["https://a.test"], True, "https://a.test"),
        (["[::1]:444"], True, "https://[::1]:444"),
    ],
)
def test_the_public_address_follows_from_the_options(tmp_path, names, tls, url):
    assert public(tmp_path, host_names=names, tls=tls).url == url


@pytest.mark.parametrize(
    "name", ["", "a b", "a.test/docs", "ftp://a.test", "a.test:0", "a.test:70000", "*.test", "$(x)"]
)
def test_an_invalid_host_name_is_refused(tmp_path, name):
    with pytest.raises(Usage, match="not a host name"):
        public(tmp_path, host_names=[name])


def test_the_certificate_outlives_restarts_and_the_pin_outlives_renewals(tmp_path):
    assert public(tmp_path, tls=True) == public(tmp_path, tls=True)
    kept = [
        keep_certificate(tmp_path, names, now)
        for names, now in ((["a"], NOW), (["a", "b"], NOW), (["b"], NOW), (["b"], NOW + LIFE))
    ]
    assert [one.is_replaced for one in kept] == [False, True, False, True]
    assert len({one.pin for one in kept}) == 1
    assert kept[0].key.stat().st_mode & 0o777 == 0o600
    kept[0].key.write_text("damaged")
    with pytest.raises(Damaged):
        keep_certificate(tmp_path, ["a"], NOW)


def test_a_given_certificate_loads_or_the_error_names_the_cause(tmp_path):
    one, other = (keep_certificate(tmp_path / name, ["a"], NOW) for name in "ab")
    certificate, key, given = one.certificate.read_bytes(), one.key.read_bytes(), tmp_path / "given.pem"
    given.write_bytes(b"\xef\xbb\xbf" + (certificate + key).replace(b"\n", b"\r\n"))
    assert public(tmp_path, certificate=given) == PublicAddress("https://127.0.0.1:PORT")
    form = (serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.BestAvailableEncryption(b"x"))
    causes = {
        "no private key": certificate,
        "no certificate": key,
        "UTF-16": (certificate + key).decode().encode("utf-16"),
        "not that of the first": certificate + other.key.read_bytes(),
        "PEM text is damaged": certificate[:99] + b"\n" + key,
        "password": certificate + serialization.load_pem_private_key(key, None).private_bytes(*form),
    }
    for cause, content in causes.items():
        given.write_bytes(content)
        with pytest.raises(Usage, match=cause):
            public(tmp_path, certificate=given)
    with pytest.raises(Usage, match="needs --tls-cert"):
        public(tmp_path, key=one.key)


def test_a_damaged_address_counts_as_missing(tmp_path):
    write_address(tmp_path, PublicAddress("http://a"))
    assert read_address(tmp_path) == PublicAddress("http://a")
    for content in ("", "[]", "{}", '{"url":1,"fingerprint":null,"pin":null,"certificate":null}'):
        (tmp_path / "serve/address.json").write_text(content)
        assert read_address(tmp_path) is None
