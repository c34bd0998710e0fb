"""``mini`` pairs a phone with ``laptop``, which has the certificate, and so plays the machine that stays on."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.features.fleet import open_network
from tests.features.web.test_phone import World, refusal, start_fleet
from tests.process.nodes import until
from tests.process.prompts import verb
from tests.support.fakes.phones import Visitor

PHONE = ("dashboard", "phone")


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with open_network(tmp_path_factory.mktemp("elsewhere")) as network:
        yield start_fleet(network)


@pytest.fixture
def world(fleet: World) -> Iterator[World]:
    fleet.laptop.ask("config", "set", "terminals.allow", "mine")
    yield fleet
    fleet.mini.run(*PHONE, "revoke", "--all")


def log_in(world: World, url: str) -> Visitor:
    phone = Visitor(url, world.authority).login()
    world.mini.network.secrets |= {phone.secret, phone.token}
    return phone


def test_the_far_machine_checks_the_right_and_runs_nothing_else(world: World) -> None:
    assert (
        "no operation"
        in refusal(world.mini, "dashboard.phone.remote", machine="laptop", operation="config.set").message
    )
    phone = log_in(world, world.mini.ask(*PHONE, "--machine", "laptop")["url"])
    world.laptop.ask("config", "set", "terminals.allow", "ask")
    assert world.mini.fault(*PHONE, "--machine", "laptop", code=5)["reason"] == "rights"
    assert (
        refusal(world.mini, "dashboard.phone.remote", machine="laptop", operation="dashboard.phone").reason == "rights"
    )
    for words in (("list",), ("revoke", "--all"), ("set", "phone", "--say", "yes")):
        assert world.mini.fault(*PHONE, *words, code=5)["reason"] == "rights"
    assert "say" not in phone.ask("/api/me")[1]["rights"]
    verb(world.laptop, "dashboard.phone.revoke")
    assert world.mini.ask(*PHONE, "list") == []
    world.laptop.ask("config", "set", "terminals.allow", "mine")


def test_list_set_and_revoke_cover_the_phone_and_fail_without_its_machine(world: World) -> None:
    laptop, mini = world.laptop, world.mini
    phone = log_in(world, mini.ask(*PHONE, "--machine", "laptop", "--name", "pixel")["url"])
    assert [(row["name"], row["machine"]) for row in mini.ask(*PHONE, "list")] == [("pixel", "laptop")]
    assert mini.run(*PHONE, "list").out.split()[-1] == "laptop"
    mini.run(*PHONE, "set", "pixel", "--say", "yes")
    assert "say" in phone.ask("/api/me")[1]["rights"]
    assert "no device" in mini.fault(*PHONE, "revoke", "other", code=2)["message"]

    laptop.end()
    until("laptop is away", lambda: not mini.sees(laptop))
    for words in (("list",), ("revoke", "pixel"), ("revoke", "--all")):
        assert "laptop" in mini.fault(*PHONE, *words, code=4)["message"]
    laptop.up("--api", "127.0.0.1:0")
    until("laptop is back", lambda: mini.sees(laptop))

    assert mini.run(*PHONE, "revoke", "pixel").out == "revoked pixel on laptop\n"
    assert verb(laptop, "dashboard.phone.list") == []
