"""Notes that state a secret in prose."""

from pathlib import Path

import pytest

from node.learning.memory.folders import read_folder


@pytest.mark.parametrize(
    ("text", "is_held"),
    [
        ("The staging database password is Tr0ub4dor-x91", True),
        ("**Password:** `hunter22`", True),
        ("The token for the staging API is ab12cd34.", True),
        ('The passphrase is "mysecret42"', True),
        ("the password is stored in 1Password", False),
        ("the password is 1Password-managed", False),
        ("Design token: --color-primary-500", False),
        ("The lexer's token is IDENT2 <!-- no secret -->\r\n", False),
        ("The lexer's token is IDENT2 <!-- no secret -->\nPassword: hunter22", True),
        ("-----BEGIN PRIVATE KEY----- <!-- no secret -->\nMIIEvQIBADANBgkqhkiG9w0BAQEFAASC", True),
        ("token is base64-encoded.", False),
        ("the secret is 32-byte hex, and the token is HS256-signed", False),
        ("the secret is `$S3_SECRET`", False),
    ],
)
def test_a_value_is_held_back_but_not_its_description(tmp_path: Path, text: str, is_held: bool) -> None:
    (tmp_path / "a.md").write_text(text)
    assert bool(read_folder(tmp_path, {}).held) == is_held
