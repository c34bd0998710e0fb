"""Redaction of secrets announced by a name, option, header or program, without touching text that only
looks similar.
"""

from __future__ import annotations

import pytest

from hive.redaction.redact import redact_secrets


@pytest.mark.parametrize(
    ("text", "clean"),
    [
        ("PASS=hunter2 ./x", "PASS=<secret> ./x"),
        ('password="x\'tail"', 'password="<secret>"'),
        ('--password="x\\"tail" y', '--password="<secret>" y'),
        ('PASSWORD=x"tail"', "PASSWORD=<secret>"),
        ("PASSWORD='$(x)tail'", "PASSWORD='<secret>'"),
        ("PASSWORD=$(pass show x)", "PASSWORD=$(pass show x)"),
        ("PASSWORD='$PASSWORD'", "PASSWORD='$PASSWORD'"),
        ('{"password": "a", "port": 5}', '{"password": "<secret>", "port": 5}'),
        ('{\\"password\\": \\"a\\", \\"port\\": 5}', '{\\"password\\": \\"<secret>\\", \\"port\\": 5}'),
        ("ALTER USER x PASSWORD 'a b'", "ALTER USER x PASSWORD '<secret>'"),
        ("machine h login u password x", "machine h login u password <secret>"),
        ("https://x/?a=1&token=abc&b=2", "https://x/?a=1&token=<secret>&b=2"),
        ("secret = entropy(32)", "secret = entropy(32)"),
        ("tokens: 5, secrets: none", "tokens: 5, secrets: none"),
    ],
)
def test_values_after_names_are_replaced(text: str, clean: str) -> None:
    assert redact_secrets(text) == clean
    assert redact_secrets(clean) == clean


def test_header_values_are_replaced() -> None:
    assert redact_secrets("-H 'X-Auth: abc' -H 'Accept: x'") == "-H 'X-Auth: <secret>' -H 'Accept: x'"
    assert redact_secrets("Authorization: AWS4 Credential=a, Signature=b") == "Authorization: <secret>"
    assert redact_secrets("Authorization: $TOKEN") == "Authorization: $TOKEN"


@pytest.mark.parametrize(
    ("text", "clean"),
    [
        ("mysql -h db -p'x' shop", "mysql -h db -p'<secret>' shop"),
        ("curl -u admin:9x https://h", "curl -u <login> https://h"),
        ("docker login -u me -p x r.dev", "docker login -u me -p <secret> r.dev"),
        ("echo 'root:x' | chpasswd", "echo '<secret>' | chpasswd"),
        ("docker run -u 1000:1000 -p 80:80 i", "docker run -u 1000:1000 -p 80:80 i"),
        ("hivemesh join hm1abcdefghijklmnopq", "hivemesh join <invite>"),
    ],
)
def test_secrets_in_commands_are_replaced(text: str, clean: str) -> None:
    assert redact_secrets(text) == clean
    assert redact_secrets(clean) == clean


@pytest.mark.parametrize(
    ("text", "clean"),
    [
        ("with <password>Xk29fjQp81Lm</password> in it", "with <password><secret></password> in it"),
        ("<token>Xk29fjQp81Lm</token>", "<token><secret></token>"),
        ("keytool -storepass Xk29fjQp81Lm;ls", "keytool -storepass <secret>;ls"),
        ("deploy --token x release-2027-eu-west", "deploy --token <secret> release-2027-eu-west"),
    ],
)
def test_what_an_index_leaves_out_is_replaced_and_what_follows_stays(text: str, clean: str) -> None:
    assert redact_secrets(text) == clean
    assert redact_secrets(clean) == clean
