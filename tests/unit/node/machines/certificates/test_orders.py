"""Orders that the authority does not grant."""

from __future__ import annotations

from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest
from acme import messages

from mesh.base.errors import Refused
from node.machines.certificates.acme_client import AcmeClient
from node.machines.certificates.orders import Certificates
from node.machines.certificates.renewal import MINUTE_MS, Subject


async def failure_of_order(folder: Path) -> Refused:
    with pytest.raises(Refused) as caught:
        await Certificates(folder / "relay.pem").order(Subject("a.test", "unused"), lambda _: nullcontext())
    assert not (folder / "relay.pem").exists()
    return caught.value


@pytest.mark.parametrize(
    ("status", "challenge", "said"),
    [
        ("pending", {"type": "dns-01"}, "does not offer the challenge HTTP-01"),
        ("invalid", {"type": "http-01", "error": {"detail": "no route"}}, "could not check the address: no route"),
    ],
)
async def test_an_order_ends_if_the_authority_cannot_check_the_host(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, status: str, challenge: dict[str, object], said: str
) -> None:
    body = messages.Authorization.from_json({"status": status, "challenges": [challenge | {"token": "a" * 43}]})
    acme = MagicMock(**{"new_order.return_value.authorizations": [SimpleNamespace(body=body)]})
    monkeypatch.setattr(AcmeClient, "_connect", lambda _: nullcontext(acme))
    assert said in (await failure_of_order(tmp_path)).message


@pytest.mark.parametrize(("wait_ms", "hint"), [(1_000, "its own hint"), (MINUTE_MS, "no request before")])
async def test_a_refused_order_names_a_long_pause_that_the_authority_wants(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, wait_ms: int, hint: str
) -> None:
    def refuse(client: AcmeClient, *_: object) -> None:
        client.wait_ms = wait_ms
        raise Refused("too many", hint="its own hint")

    monkeypatch.setattr(AcmeClient, "order", refuse)
    failure = await failure_of_order(tmp_path)
    assert (failure.message, hint in failure.hint) == ("too many", True)
