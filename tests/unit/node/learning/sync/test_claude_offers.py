"""Offers: the files that leave, those that are taken, and the way back."""

from __future__ import annotations

import json
import os
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import cbor2
import pytest
import trio
import trio.testing

from mesh.base.codec import Malformed, encode
from mesh.base.errors import Refused
from mesh.base.names import NodeId
from mesh.base.ports import Member
from node.base.messages.sync import Offer, OfferedFile
from node.base.peers.purposes import PURPOSE_SYNC, PURPOSES, refusal
from node.base.peers.serving import serve
from node.inbox.sources.questions import Proposal
from node.learning.sync import files, propose_offers, received
from node.learning.sync.offer import collect, decode_offer_untrusted
from node.learning.sync.received import Received
from node.learning.sync.remote import receive_offer, send_offers
from node.learning.sync.section import add_notes
from node.learning.sync.store import Store
from tests.support.fakes.channels import FakeNetwork
from tests.support.fakes.lessons import owner

MINI = Member(
    NodeId(b"m" * 16), b"", "mini", owner("me"), "me", True, frozenset({"member"}), "live", None, True, (), None
)
TOKEN = "ghp_" + "a1B2" * 9


def skill(name: str = "skills/a", path: str = "b.md", data: bytes = b"text\n") -> Offer:
    return Offer(name, (OfferedFile("SKILL.md", b"skill\n"), OfferedFile(path, data)))


def accept(store: Received, offer: Offer) -> str:
    assert store.take(MINI.node, offer)
    store.accept(store.waiting.listed()[0], text := store.preview(offer).text)
    assert not store.take(MINI.node, offer)
    return text


def undo(store: Received) -> None:
    store.undo(None, str(store.undo(None, None)["plan"]))


def test_hostile_offers_are_refused() -> None:
    names = [
        "settings.json",
        "skills/..",
        "skills/a/b",
        "/etc",
        "skills/HiveMesh",
        "skills/a\n",
        "CLAUDE.md",
        "rules",
        "skills/a\u3164",
    ]
    paths = [
        "../x",
        "/x",
        "a//b",
        ".claude-plugin/plugin.json",
        ".git/config",
        "skill.MD",
        "SKILL.md/x",
        "a\\b",
        "a\0",
        "a/" * 9 + "b",
    ]
    contents = [
        b"\x7fELF\0",
        b"\xff",
        *(f"a{char}b".encode() for char in "\x1b\r\u202e\u200b\u200d\ufe01\U000e0041\U000e0100\u2028"),
    ]
    rules = [Offer("rules", (), (rule,), ()) for rule in ("Read\nBash", 'Read", "Bash', "Bash(\u202e)")]
    rules += [Offer("rules", (), ("Read",), lines) for lines in (None, ("allow Bash",), ("deny Read(!.env)",))]
    for offer in [
        *map(skill, names),
        *(skill(path=path) for path in paths),
        *(skill(data=data) for data in contents),
        *rules,
    ]:
        with pytest.raises((Refused, Malformed)):
            pytest.fail(str(decode_offer_untrusted(encode(offer))))
    for sizes in ([200_000], [100_000] * 3, [1] * 64):
        with pytest.raises(Malformed):
            decode_offer_untrusted(
                cbor2.dumps(
                    ["skills/a", [["SKILL.md", b""], *([f"f{n}", b"a" * size] for n, size in enumerate(sizes))], []]
                )
            )
    assert decode_offer_untrusted(
        encode(skill(data="\ufeffcaf\u00e9 \u26a0\ufe0f \U0001f469\u200d\U0001f4bb\r\n".encode()))
    )
    others = [replace(MINI, mine=False), replace(MINI, state="expelled"), replace(MINI, roles=frozenset())]
    assert [bool(refusal(PURPOSES, PURPOSE_SYNC.number, member)) for member in (MINI, *others)] == [
        False,
        True,
        True,
        True,
    ]


def test_secrets_links_and_exported_lessons_do_not_leave(tmp_path: Path) -> None:
    saved = {
        "CLAUDE.md": add_notes("mine\n", {"abcdefgh": "canary"})[0],
        "skills/hivemesh/SKILL.md": "canary",
        "private": "canary",
        "settings.json": (
            f'{{"env": {{"A": "canary"}}, "permissions": {{"allow": '
            f'["Bash(ls:*)", "Bash(gh {TOKEN})", "Bash(canary)"]}}}}'
        ),
        "skills/good/SKILL.md": "good",
        "skills/good/.env": "canary",
        "skills/key/SKILL.md": f"a\n{TOKEN}",
        "skills/link/SKILL.md": "a",
        "skills/split/SKILL.md": f"{TOKEN[:12]}\n{TOKEN[12:]}",
        "skills/pipe/SKILL.md": "a",
    }
    for name, text in saved.items():
        files.write(tmp_path / name, text.encode())
    (tmp_path / "skills/link/more.md").symlink_to(tmp_path / "private")
    os.mkfifo(tmp_path / "skills/pipe/fifo")
    offers, withheld = collect(tmp_path, [], ["Bash(canary)"])
    assert (list(offers), len(withheld)) == (["CLAUDE.md", "rules", "skills/good"], 6)
    assert withheld["skills/key"] == "SKILL.md seems to contain a secret in line 2"
    assert not any(word in str((offers, withheld)) for word in ("canary", "a1B2"))


def test_a_script_is_shown_and_not_made_executable_and_no_link_in_a_skill_is_followed(tmp_path: Path) -> None:
    store = Received(tmp_path / "state", lambda: tmp_path)
    offer = skill(path="bin/run", data=b"#!/bin/sh\n" + b"true\n" * 20_000 + b"last\n")
    text = accept(store, offer)
    assert (text.count("+true\n"), "+last\n" in text, "bin/run may run commands" in text) == (20_000, True, True)
    assert not os.access(tmp_path / "skills/a/bin/run", os.X_OK)
    undo(store)
    (tmp_path / "skills/a").mkdir()
    (tmp_path / "skills/a/bin").symlink_to(tmp_path)
    with pytest.raises(Refused, match="symbolic link"):
        store.take(MINI.node, offer)


def test_exported_lessons_stay_and_an_undo_loses_no_edit(tmp_path: Path) -> None:
    store, path = Received(tmp_path / "state", lambda: tmp_path), tmp_path / "CLAUDE.md"
    path.write_text(before := add_notes("old\n", {"abcdefgh": "canary"})[0] + "end")
    offer = Offer("CLAUDE.md", (OfferedFile("CLAUDE.md", b"new @~/x"),))
    assert "imports other files" in accept(store, offer)
    assert "canary" in path.read_text()
    assert not any(b"canary" in one.read_bytes() for one in (tmp_path / "state").iterdir())
    path.write_text("edit\n" + path.read_text())
    (tmp_path / "CLAUDE.md.~1~").write_text("taken")
    undo(store)
    assert [one.read_text().strip() for one in sorted(tmp_path.glob("CLAUDE.md*"))] == [
        before,
        "taken",
        "edit\nnew @~/x",
    ]


def test_a_machine_s_own_file_outlives_any_number_of_offers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(received, "BACKUPS_MAX", 2)
    store, path = Received(tmp_path / "state", lambda: tmp_path), tmp_path / "CLAUDE.md"
    path.write_bytes(b"own")
    for data in (b"1", b"2", b"3"):
        accept(store, Offer("CLAUDE.md", (OfferedFile("CLAUDE.md", data),)))
    for expected in (b"2", b"own"):
        undo(store)
        assert path.read_bytes() == expected


async def test_a_flood_is_bounded_and_an_expelled_machine_s_offer_is_void(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(received, "OFFERS_MAX", 7)
    monkeypatch.setattr(propose_offers, "HOURLY_MAX", 8)
    shown: dict[str, Proposal] = {}

    async def show(proposal: Proposal) -> str:
        return shown.setdefault(proposal.key, proposal).key

    members = [MINI]
    parts: Any = SimpleNamespace(ask_person=show, withdraw=shown.pop, members=lambda: members)
    inbox = propose_offers.OfferProposer(Received(tmp_path / "state", lambda: tmp_path), parts, parts, trio.Lock())
    for number in range(7):
        assert await inbox.take(MINI.node, encode(skill(f"skills/s{number}")))
    for cause in ("too many", "in an hour"):
        with pytest.raises(Refused, match=cause):
            await inbox.take(MINI.node, encode(skill()))
    assert len(shown) == propose_offers.SHOWN_MAX
    members[0] = replace(MINI, state="expelled")
    with pytest.raises(Refused, match="no longer"):
        await shown.popitem()[1].settle(True)
    assert os.listdir(tmp_path) == ["state"]


async def test_an_offer_travels_in_chunks_and_a_refusal_does_not_stop_the_next(tmp_path: Path) -> None:
    network, store = FakeNetwork(), Store(tmp_path, ".offer", Offer)
    directory: Any = SimpleNamespace(member=lambda node: MINI)
    large = skill(data=b"a" * 100_000)
    (tmp_path / "damaged.offer").write_bytes(b"\xff")

    async def take(sender: NodeId, data: bytes) -> bool:
        store.put("taken", decode_offer_untrusted(data))
        return True

    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve, network.join(MINI.node), directory, PURPOSE_SYNC, partial(receive_offer, take))
        await trio.testing.wait_all_tasks_blocked()
        sent: Any = await send_offers(
            network.join(NodeId(b"l" * 16)), MINI, {"a": b"junk", "b": encode(skill(path="../x")), "c": encode(large)}
        )
        nursery.cancel_scope.cancel()
    assert ([one["state"] for one in sent["offers"]], dict(store.items())) == (
        ["refused", "refused", "offered"],
        {"taken": large},
    )


async def test_a_skill_of_nearly_256_kib_arrives_whole() -> None:
    network, taken = FakeNetwork(), list[Offer]()
    directory: Any = SimpleNamespace(member=lambda node: MINI)
    large = Offer("skills/a", tuple(OfferedFile(path, b"a" * 127 * 1024) for path in ("SKILL.md", "b.md")))

    async def take(sender: NodeId, data: bytes) -> bool:
        taken.append(decode_offer_untrusted(data))
        return True

    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve, network.join(MINI.node), directory, PURPOSE_SYNC, partial(receive_offer, take))
        await trio.testing.wait_all_tasks_blocked()
        sent: Any = await send_offers(network.join(NodeId(b"l" * 16)), MINI, {"a": encode(large)})
        nursery.cancel_scope.cancel()
    assert ([one["state"] for one in sent["offers"]], taken) == (["offered"], [large])


def test_allowances_come_and_go_only_with_their_denials(tmp_path: Path) -> None:
    permissions = {"allow": ["Bash(git *)"], "ask": ["Bash(git gc)"], "deny": ["Bash(git push *)"]}
    for name in ("laptop", "mini"):
        (tmp_path / name).mkdir()
    sent, received = tmp_path / "laptop/settings.json", tmp_path / "mini/settings.json"
    sent.write_text(json.dumps({"permissions": permissions}))
    store = Received(tmp_path / "store", lambda: tmp_path / "mini")
    shown = accept(store, decode_offer_untrusted(collect(sent.parent, ["rules"], ())[0]["rules"]))
    assert "+deny Bash(git push *)" in shown
    assert json.loads(received.read_text()) == {"permissions": permissions}
    undo(store)
    assert not received.exists()
    sent.write_text(json.dumps({"permissions": {**permissions, "deny": [f"Bash(git push {TOKEN})"]}}))
    offers, withheld = collect(sent.parent, ["rules"], ())
    assert (offers, "deny rule 1" in withheld["rules"]) == ({}, True)


def test_an_offer_cannot_pass_its_lines_off_as_exported_lessons() -> None:
    for text in (add_notes("", {"abcdefgh": "push"})[0], "- (lesson abcdefgh) push\n"):
        with pytest.raises(Refused, match="has exported lessons"):
            decode_offer_untrusted(encode(Offer("CLAUDE.md", (OfferedFile("CLAUDE.md", text.encode()),))))


@pytest.mark.parametrize(
    ("bound", "value", "stays", "cause"),
    [
        ("OFFERS_MAX", 2, "skills/b", "beyond the 2 offers"),
        ("OFFER_BYTES_MAX", 1024, "skills/b", "larger than 1 KiB"),
        ("FILES_MAX", 1, "skills/b", "more than 1 files"),
        ("RULES_MAX", 1, "rules", "more than 1 allow rules"),
    ],
)
def test_what_is_past_a_bound_stays_and_the_rest_is_offered(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, bound: str, value: int, stays: str, cause: str
) -> None:
    monkeypatch.setattr(f"node.learning.sync.offer.{bound}", value)
    for name, text in {
        "settings.json": '{"permissions": {"allow": ["Read", "Grep"]}}',
        "skills/a/SKILL.md": "a",
        "skills/b/SKILL.md": "b",
        "skills/b/more.md": "more " * 300,
    }.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    offers, withheld = collect(tmp_path, [], ())
    assert set(offers) == {"rules", "skills/a", "skills/b"} - {stays}
    assert cause in withheld[stays]


def test_a_secret_in_the_name_of_a_skill_or_its_file_is_not_quoted(tmp_path: Path) -> None:
    for name in (f"skills/{TOKEN}/SKILL.md", "skills/a/SKILL.md", f"skills/a/{TOKEN}.md"):
        files.write(tmp_path / name, b"text\n")
    offers, withheld = collect(tmp_path, [], ())
    assert (offers, str(withheld).count("seems to contain a secret"), TOKEN in str(withheld)) == ({}, 2, False)


async def test_a_refusal_tells_the_sender_no_secret() -> None:
    network = FakeNetwork()
    directory: Any = SimpleNamespace(member=lambda node: MINI)

    async def take(sender: NodeId, data: bytes) -> bool:
        raise files.unusable(f"/home/{TOKEN}/CLAUDE.md", "is read-only")

    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve, network.join(MINI.node), directory, PURPOSE_SYNC, partial(receive_offer, take))
        await trio.testing.wait_all_tasks_blocked()
        sent = str(await send_offers(network.join(NodeId(b"l" * 16)), MINI, {"a": encode(skill())}))
        nursery.cancel_scope.cancel()
    assert ("is read-only" in sent, TOKEN in sent) == (True, False)


def test_a_record_too_large_to_read_back_does_not_replace_the_stored_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.learning.sync.store.RECORD_BYTES_MAX", len(encode(skill())))
    store = Store(tmp_path, ".offer", Offer)
    store.put("a", skill())
    with pytest.raises(Refused, match="too large to be kept"):
        store.put("a", skill(data=b"a longer text\n"))
    assert store.get("a") == skill()
