"""Tests of the rules for untracked files that need a yes before they are sent."""

from __future__ import annotations

import pytest

from mesh.base.errors import Refused
from node.base.git.untracked import ReportedFiles, UntrackedFile, check_untracked, looks_secret


@pytest.mark.parametrize(
    "path",
    [
        ".env",
        ".env.local",
        "prod.env",
        "a/.netrc",
        ".npmrc",
        "id_rsa",
        "keys/id_ed25519",
        "server.pem",
        "x.key",
        "cert.p12",
        "credentials.json",
        "aws-credentials",
        "secrets.yaml",
        "my_secret.txt",
        "api_key.txt",
        "token",
        "gh-token.txt",
        "service-account-prod.json",
        "terraform.tfstate",
        ".ssh/config",
        "home/.aws/anything",
        "ID_RSA",
        "Secrets.YAML",
    ],
)
def test_typical_names_of_secrets_are_recognised(path: str):
    assert looks_secret(path)


@pytest.mark.parametrize(
    "path",
    [
        "README.md",
        "main.py",
        "keyboard.py",
        "tokenizer.py",
        "token.py",
        "secrets.py",
        ".env.example",
        "monkey",
        "environment.txt",
    ],
)
def test_ordinary_names_are_not_taken_for_secrets(path: str):
    assert not looks_secret(path)


def refusal(files: list[UntrackedFile]) -> Refused | None:
    try:
        check_untracked(tuple(files))
    except Refused as refused:
        return refused
    return None


def test_limits_are_inclusive():
    few = [UntrackedFile(f"f{n}", 200_000) for n in range(50)]
    assert refusal(few) is None
    for many in ([*few, UntrackedFile("one-more", 0)], [*few[:-1], UntrackedFile("f49", 200_001)]):
        refused = refusal(many)
        assert refused is not None
        assert refused.reason == "untracked"
        assert "--yes" in refused.hint


def test_a_refusal_names_the_largest_file_with_escapes():
    refused = refusal([UntrackedFile("ok.txt", 1), UntrackedFile("a\n\u202e.bin", 20_000_000)])
    assert refused is not None
    assert ".bin" in refused.message
    assert "\n" not in refused.message
    assert "\u202e" not in refused.message


def test_a_file_is_listed_before_it_is_first_sent_to_a_machine():
    named, files = ReportedFiles(), [UntrackedFile("a", 1), UntrackedFile("b", 2)]
    assert named.report_new(b"mini", b"shop", files[:1]) == files[:1]
    assert named.report_new(b"mini", b"shop", files) == files[1:]
    assert named.report_new(b"mini", b"shop", files) == []
    assert named.report_new(b"bens", b"shop", files) == files
    assert named.report_new(b"mini", b"blog", files) == files
