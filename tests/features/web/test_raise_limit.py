"""What a phone may do about a limit that ``mini`` has reached; the hook's verdict shows what it has done."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from node.web.tokens import CONSENTS, ORDINARY_ONLY, Token
from tests.features.fleet import open_network
from tests.features.limits.test_budgets import item_of, session, verdict
from tests.features.web.test_phone import World, answer, start_fleet
from tests.process.budgets import Spender, rules
from tests.process.nodes import until
from tests.process.prompts import name_answerers
from tests.support.fakes.phones import Visitor

LIMIT = "limit usd=3 per=session then=pause"


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with open_network(tmp_path_factory.mktemp("raise")) as network:
        world = start_fleet(network)
        name_answerers(world.mini, world.laptop)
        yield world


def seen_by(phone: Visitor, spender: Spender) -> dict:
    wanted = item_of(spender)["id"]
    return until("the phone lists it", lambda: [row for row in phone.ask("/api/inbox")[1] if row["id"] == wanted])[0]


def reach(phone: Visitor, spender: Spender) -> dict:
    verdict(spender.spend(1_000_000), "end_turn")
    return seen_by(phone, spender)


def test_only_the_consent_raises_a_limit_and_only_by_its_amount(world: World) -> None:
    phone = world.phone(name="old", **{right: right != "spend" for right in CONSENTS})
    spender = session(world.mini, "shop")
    with rules(world.mini, LIMIT):
        item = reach(phone, spender)
        assert (item["actions"][0]["lacks"], answer(phone, item, "allow")) == ("spend", 403)
        world.laptop.run("dashboard", "phone", "set", "old", "--spend", "yes")
        assert answer(phone, item, "500") == answer(phone, item, "allow", always=True) == 403
        for bound in (3, 6):
            assert f"of ${bound}.00" in verdict(spender, "end_turn")
            assert answer(phone, item, "allow") == 200
            verdict(spender, "none")
            item = reach(phone, spender)


def test_yes_alone_does_not_give_the_consent(world: World) -> None:
    assert world.laptop.ask("--yes", "dashboard", "phone")["spend"] is False
    assert world.laptop.ask("dashboard", "phone", "--spend")["spend"] is True


def test_it_covers_neither_a_repositorys_limit_nor_one_without_a_count(world: World) -> None:
    phone = world.phone(name="near", spend=True)
    cloned = session(world.mini, "cloned")
    (cloned.folder / ".hivemesh").mkdir()
    (cloned.folder / ".hivemesh/rules").write_text("limit usd=1 per=session then=pause\n")
    assert answer(phone, reach(phone, cloned), "allow") == 403
    with rules(world.mini, LIMIT):
        unwritten = session(world.mini, "shop")
        unwritten.path.unlink()
        verdict(unwritten, "ask")
        assert answer(phone, seen_by(phone, unwritten), "allow") == 403


def test_all_phones_behind_a_relay_have_one_raise(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    rights = Token.rights.fget
    monkeypatch.setattr(Token, "rights", property(lambda token: rights(token) | {ORDINARY_ONLY}))
    phone = world.phone(name="far", spend=True)
    tablet = world.phone(name="tablet", spend=True)
    spender = session(world.mini, "shop")
    with rules(world.mini, LIMIT):
        item = reach(phone, spender)
        assert answer(phone, item | {"digest": "0" * 64}, "allow") == 403
        assert answer(phone, item, "allow") == 200, "a refused answer uses nothing up"
        item = reach(tablet, spender)
        assert "once a day" in item["actions"][0]["refused"]
        assert answer(phone, item, "allow") == answer(tablet, item, "allow") == 403
        assert "of $6.00" in verdict(spender, "end_turn")
