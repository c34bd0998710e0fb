"""The secrets of a private file are told from its plain settings."""

import pytest

from node.tasks.requester.files.secret_values import find_secret_values

PLAIN = b"""DB_HOST=localhost:5432
DATABASE_URL=postgres://postgres:postgres@localhost:5432/shop_development
POSTGRES_PASSWORD=postgres
API_URL=https://api.shop.example/v2/orders
GATEWAY=https://a1b2c3d4e5f6g7.execute-api.us-east-1.amazonaws.com/prod
REDIS_HOST=cache-9f3a7c1e22.internal.example
TOKEN_URL=https://auth.shop.example/oauth2/token
KEYCLOAK_URL=http://10.0.0.12:8080
PASSWORD_RESET_URL=https://shop.example/reset
SSH_KEY=~/.ssh/id_ed25519
CACHE_KEY_PREFIX=shop-development
BUCKET=my-company-uploads-2024
MODEL=claude-sonnet-4-20250514
SENDER="The Shop <orders@shop.example>"
"""


def test_plain_settings_are_no_secrets():
    assert find_secret_values(PLAIN, is_settings=True) == set()


@pytest.mark.parametrize(
    ("line", "secret"),
    [
        (b"DB_PASSWORD=%s", b"hunter2"),
        (b"DB_PASSWORD_PROD='%s'", b"correct-horse-battery"),
        (b"dbpass: %s", b"Walrus7Tusk"),
        (b"DB=postgres://shop:%s@db.shop.example/shop", b"walrustusk"),
        (b"LICENSE=%s", b"k3j4h5g6f7d8s9a0"),
        (b"HOOK=https://chat.example/hooks/%s", b"x7Kq2mPz9Lw4Rt6Yb1"),
        (b'{"private_key": "-----BEGIN PRIVATE KEY-----\\n%s\\n-----END PRIVATE KEY-----"}', b"MIIEv9QIBAD7ANBg3kqh"),
    ],
)
def test_a_secret_is_found_among_them(line: bytes, secret: bytes):
    assert secret in find_secret_values(PLAIN + line % secret + b"\n", is_settings=True)


def test_a_dump_has_its_tokens_and_not_its_ids():
    token = b"ghp_" + b"a1B2c3" * 6
    assert find_secret_values(b"('k3j4h5g6f7d8s9a0', '%s')" % token, is_settings=False) == {token}
