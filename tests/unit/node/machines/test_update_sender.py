"""The reports that the sender of updates takes."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from mesh.base.db import Database
from mesh.base.ports import Member
from node.base.journal import store
from node.base.journal.journal import Journal, open_journal
from node.base.messages.update import UpdateOffer, UpdateReply, UpdateReport
from node.machines.update import sender
from node.machines.update.sender import Release, Sender
from tests.support.fakes.overlays import Clock


@pytest.fixture
def database(tmp_path: Path) -> Iterator[Database]:
    with closing(Database(tmp_path / "journal.db", store.SCHEMA)) as opened:
        yield opened


def machine(role: str) -> Member:
    member = Member(
        bytes(16), bytes(32), "vps", bytes(16), "ana", True, frozenset({role}), "live", None, True, (), None
    )
    return replace(member, version="0.3.0")


@pytest.mark.parametrize(("role", "is_noted"), [("member", True), ("worker", False), ("relay", False)])
async def test_only_a_member_can_report_on_an_unknown_offer(database: Database, role: str, is_noted: bool) -> None:
    journal = Journal(database, Clock())
    await Sender(None, None, journal).note(machine(role), UpdateReport(bytes(16), "7.0.0", "failed", "run my script"))
    assert bool(journal.latest("update.failed")) == is_noted


async def test_a_relay_reports_once_on_its_own_offer_after_the_sender_restarted(
    database: Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    relay, offers = machine("relay"), []

    async def ask_a_person(channels: None, node: bytes, offer: UpdateOffer, wheel: bytes) -> UpdateReply:
        offers.append(offer.offer)
        return UpdateReply("asked")

    monkeypatch.setattr(sender, "send_offer", ask_a_person)
    async with open_journal(database, Clock()) as journal:
        release = Release("7.0.0", "", b"wheel")
        await Sender(None, None, journal).update(relay, release, older=False, on_start=trio.lowlevel.checkpoint)
    journal = Journal(database, Clock())
    restarted = Sender(None, None, journal)
    for reporter, reason in ((replace(relay, name="other"), "stolen"), (relay, "disk full"), (relay, "again")):
        await restarted.note(reporter, UpdateReport(offers[0], "7.0.0", "failed", reason))
    assert [entry.fields["reason"] for entry in journal.latest("update.failed", limit=9)] == ["disk full"]
