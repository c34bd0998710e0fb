"""The exchange of ledgers with a machine that has no link."""

from types import SimpleNamespace

import pytest
import trio

from mesh.base.errors import PeerFault
from node.base.messages.spend import SPEND_MESSAGES, AskEntries
from node.limits.spend.remote import Exchange, page_untrusted


async def test_a_live_machine_that_does_not_answer_is_unheard_until_it_does(autojump_clock, monkeypatch):
    mini = SimpleNamespace(
        node=b"m",
        name="mini",
        mine=True,
        is_in=True,
        is_in_fleet=True,
        roles={"member"},
        state="live",
        linked=False,
        is_other_revision=False,
    )
    replica = SimpleNamespace(
        me=SimpleNamespace(is_reader=True), members=lambda: [mini], member=lambda _: mini, heard={}, wake=bool
    )
    exchange = Exchange(SimpleNamespace(note_change=bool), replica, None, None)
    exchange._announced[mini.node] = []
    delays_s = [60, 0]

    async def fetch(node):
        await trio.sleep(delays_s.pop(0))

    monkeypatch.setattr(exchange, "_fetch", fetch)
    for unheard in (("mini",), ()):
        await exchange.fetch_unlinked_now()
        assert exchange.unheard() == unheard


def test_a_request_is_not_taken_for_a_page_of_entries():
    with pytest.raises(PeerFault, match="no entries of its ledger"):
        page_untrusted(SPEND_MESSAGES.encode(AskEntries(0)))
