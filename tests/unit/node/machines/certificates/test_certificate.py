"""The certificates that a listener refuses to show."""

from __future__ import annotations

from pathlib import Path

import pytest

from mesh.base.errors import Refused
from node.machines.certificates.certificate import FILE_BYTES_MAX, Claims, load_certificate
from tests.support.fakes.phones import Authority


def test_a_certificate_with_only_a_wildcard_needs_a_named_host() -> None:
    claims = Claims(("*.a.test",), 0, 1)
    assert claims.host("mini.a.test") == "mini.a.test"
    with pytest.raises(Refused, match="names no single host"):
        claims.host("")


def test_a_certificate_is_refused_before_its_period() -> None:
    claims = Claims(("a.test",), 1_000, 2_000)
    claims.check_period(1_000)
    with pytest.raises(Refused, match="valid only from"):
        claims.check_period(999)


def test_a_key_that_is_missing_too_large_or_of_another_certificate_is_refused_as_that(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    authority.issue("a.test")
    earlier = authority.key_file.read_bytes()
    authority.issue("a.test")
    key, files = authority.key_file.read_bytes(), (str(authority.certificate_file), str(authority.key_file))
    assert load_certificate(*files).claims.names == ("a.test",)
    for content, said in (
        (b"", "empty or too large"),
        (key + b"\n" * FILE_BYTES_MAX, "empty or too large"),
        (earlier, "is not the key of"),
        (b"no key", "holds no usable key"),
    ):
        authority.key_file.write_bytes(content)
        with pytest.raises(Refused, match=said):
            load_certificate(*files)
