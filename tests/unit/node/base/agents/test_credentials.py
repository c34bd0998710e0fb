"""A task's login file never contains the token that renews the login."""

from __future__ import annotations

import base64
import json

import pytest

from node.base.agents.catalog import task_part
from node.base.agents.claude import login as claude_login
from node.base.agents.codex import login as codex_login
from node.base.agents.credentials import Login, LoginSource, UnusableSettings

NOW_MS = 1_800_000_000_000


def token(until_s: int) -> str:
    def part(found: object) -> str:
        return base64.urlsafe_b64encode(json.dumps(found).encode()).decode().rstrip("=")

    return f"{part({})}.{part({'exp': until_s})}.x"


def claude(**held: object) -> bytes:
    return json.dumps(
        {
            "claudeAiOauth": {
                "accessToken": "open",
                "refreshToken": "RENEWS",
                "expiresAt": NOW_MS + 3_600_000,
                "scopes": ["a"],
                **held,
            }
        }
    ).encode()


def codex(until_s: int, **held: object) -> bytes:
    tokens = {"id_token": "who", "access_token": token(until_s), "refresh_token": "RENEWS", "account_id": "me", **held}
    return json.dumps({"OPENAI_API_KEY": None, "tokens": tokens, "last_refresh": "2020-01-01T00:00:00Z"}).encode()


def test_claude_gets_no_refresh_token():
    lent, why_not = claude_login.task_login(claude(), NOW_MS)
    assert json.loads(lent)["claudeAiOauth"] == {
        "accessToken": "open",
        "refreshToken": None,
        "expiresAt": NOW_MS + 3_600_000,
        "scopes": ["a"],
    }
    assert why_not == ""


def test_codex_gets_no_refresh_token():
    lent, _ = codex_login.task_login(codex(NOW_MS // 1000 + 3600), NOW_MS)
    found = json.loads(lent)
    assert found["tokens"]["refresh_token"] == ""
    assert found["last_refresh"].startswith("2027-"), "it would renew what it last renewed long ago"
    assert b"RENEWS" not in lent
    assert (
        json.loads(codex_login.task_login(b'{"OPENAI_API_KEY": "sk-1", "tokens": null}', NOW_MS)[0])["OPENAI_API_KEY"]
        == "sk-1"
    )


@pytest.mark.parametrize(
    ("mode", "used"), [({"auth_mode": "chatgpt"}, "chatgpt"), ({"auth_mode": "apikey"}, "apikey"), ({}, "apikey")]
)
def test_codex_uses_the_login_that_its_user_chose(mode: dict[str, str], used: str):
    """A ChatGPT login may have an API key beside it; a task that used the key would cost money."""
    both = json.dumps(json.loads(codex(NOW_MS // 1000 + 3600)) | {"OPENAI_API_KEY": "sk-1"} | mode).encode()
    found = json.loads(codex_login.task_login(both, NOW_MS)[0])
    assert (found["auth_mode"], found["OPENAI_API_KEY"], "tokens" in found) == (
        used,
        *(("sk-1", False) if used == "apikey" else (None, True)),
    )


def test_every_secret_is_replaced_by_a_placeholder():
    real = Login(claude_login.task_login(claude(accessToken="sk-ant-oat01-secret"), NOW_MS)[0])
    task, address, keys = task_part("claude").with_placeholders(real, lambda count: bytes(count))
    (stand_in,) = keys
    assert (keys[stand_in], address) == ("sk-ant-oat01-secret", "https://api.anthropic.com")
    assert stand_in.startswith("sk-ant-oat01-"), "the agent tells kinds of keys by that"
    assert json.loads(task.file)["claudeAiOauth"]["accessToken"] == stand_in
    keyed = Login(env={"ANTHROPIC_API_KEY": "k", "ANTHROPIC_BASE_URL": "http://gateway/x"})
    task, address, keys = task_part("claude").with_placeholders(keyed, lambda count: bytes(count))
    assert (task.env, address) == ({"ANTHROPIC_API_KEY": next(iter(keys))}, "http://gateway/x")
    assert task_part("codex").works_with_placeholders(Login(b'{"OPENAI_API_KEY": "k"}'))
    assert not task_part("codex").works_with_placeholders(
        Login(codex_login.task_login(codex(NOW_MS // 1000 + 3600), NOW_MS)[0])
    )


@pytest.mark.parametrize(
    ("agent", "data", "why"),
    [
        ("claude", b"", "nobody"),
        ("claude", b"{}", "nobody"),
        ("claude", b"[1]", "nobody"),
        ("claude", claude(accessToken=""), "nobody"),
        ("claude", claude(expiresAt=NOW_MS + 1000), "expired"),
        ("codex", codex(NOW_MS // 1000), "expired"),
        ("codex", b'{"tokens": []}', "nobody"),
        ("codex", codex(1, access_token="a.b.c"), "nobody"),
        ("codex", b"\xff", "nobody"),
    ],
)
def test_a_missing_login_has_a_reason(agent: str, data: bytes, why: str):
    lent, why_not = {"claude": claude_login, "codex": codex_login}[agent].task_login(data, NOW_MS)
    assert lent == b""
    assert why in why_not


@pytest.mark.parametrize(
    ("agent", "variable", "value"),
    [("claude", "CLAUDE_CODE_USE_BEDROCK", "1"), ("codex", "OPENAI_BASE_URL", "https://models.invalid")],
)
def test_no_stored_login_is_tried_if_the_person_has_chosen_another_provider(tmp_path, agent, variable, value):
    with pytest.raises(UnusableSettings, match=variable):
        task_part(agent).login(LoginSource({variable: value}, str(tmp_path), str(tmp_path), 0))
