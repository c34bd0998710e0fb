"""The outsiders' server on a machine that got another address: dead links are named, and only a person moves it."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from mesh.base.clock import read_clock
from mesh.discovery.interfaces import LocalAddress
from node.cli.commands.share.index import start_server
from node.machines.query_server import feature
from query.server.address import PublicAddress, write_address
from tests.support.fakes.dialogue import Dialogue
from tests.support.fakes.dialogue import cli as cli

OLD, NEW = "10.0.0.22", "10.0.0.52"


@pytest.fixture(autouse=True)
def moved(cli: Dialogue, monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (feature, start_server):
        monkeypatch.setattr(module, "read_addresses", lambda: [LocalAddress("eth0", 2, NEW, 24, True)])
    monkeypatch.setattr(start_server, "own_address", lambda: NEW)
    monkeypatch.setattr(start_server, "is_served", lambda _: True)
    write_address(cli.home.grants_db.parent, PublicAddress(f"https://{OLD}:8787"))


def serve_at(cli: Dialogue, host: str) -> None:
    cli.home.config_file.write_text(f'[query]\nserve = "{host}:8787"\n')


@pytest.mark.parametrize("listen", [OLD, "0.0.0.0"])
@pytest.mark.parametrize("answer", ["y", "n"])
def test_the_server_moves_only_after_a_yes(cli: Dialogue, listen: str, answer: str) -> None:
    serve_at(cli, listen)
    start_server.offer_move(cli.console(f"{answer}\n"))
    moved_to = NEW if listen == OLD else listen
    changes = [("query.serve", "off"), ("query.host", ""), ("query.serve", f"{moved_to}:8787")]
    assert [(one["key"], one["value"]) for one in cli.sent("config.set")] == (changes if answer == "y" else [])


def test_a_server_that_has_its_address_is_left_alone(cli: Dialogue) -> None:
    serve_at(cli, NEW)
    start_server.offer_move(cli.console("y\n"))
    assert cli.calls == []


def test_a_dead_link_is_named_until_it_is_printed_or_used_at_the_new_address(
    cli: Dialogue, monkeypatch: pytest.MonkeyPatch
) -> None:
    row = SimpleNamespace(
        label="acme", project="kettle", serve_at=None, source=None, created_ms=1, last_ms=None, rotation=None
    )
    monkeypatch.setattr(feature, "grants_to_serve", lambda _: [row])

    def warnings() -> list[str]:
        node: Any = SimpleNamespace(home=cli.home, live=SimpleNamespace(current=cli.console().read_settings()))
        return feature._dead_links(node)

    serve_at(cli, OLD)
    [lost] = warnings()
    assert f"no longer has the address {OLD}; to move the server: hivemesh share add --outsider kettle" in lost

    serve_at(cli, NEW)
    write_address(cli.home.grants_db.parent, PublicAddress(f"https://{NEW}:8787"))
    [dead] = warnings()
    assert f"dead (acme), because the server has moved to https://{NEW}:8787; their tokens still work there" in dead
    later_ms = read_clock().wall_ms + 1_000
    row.rotation = SimpleNamespace(rotated_ms=later_ms)
    assert warnings() == []
    row.rotation, row.last_ms = None, later_ms
    assert warnings() == []


@pytest.mark.parametrize(("authority", "answer"), [("", "y"), ("https://ca.example.org/dir", "n")])
def test_no_certificate_is_ordered_in_place_of_a_pinned_one_or_after_a_no(
    cli: Dialogue, authority: str, answer: str, capsys: pytest.CaptureFixture[str]
) -> None:
    plan: Any = {"machine": "vps", "authority": authority, "keeps_self_signed": not authority, "has_phones": True}
    console = cli.console(f"{answer}\n")
    assert not start_server.offer_certificate(console, plan, "docs.example.org", lambda: pytest.fail("it was ordered"))
    said = capsys.readouterr().err
    assert ("keeps its self-signed certificate" in said, "weekly limit" in said) == (not authority, bool(authority))
