"""What a machine lacks without a person's yes: rights, approvals, conversations and sealed records."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from mesh.base.errors import Refused
from mesh.base.names import NodeId, OwnerId, base32
from mesh.base.ports import Incoming, Member
from mesh.records.sealing import FleetSealer
from node.base.config.policy_rules import read_line
from node.base.peers import purposes
from node.base.peers.approvals import approval_refusal, job_effect, push_effect
from node.base.peers.loopback import channel_pair
from node.base.peers.record_readers import make_brake_sealer, make_sealer
from node.base.peers.rights import BY_TRUST, INSTALL, RUN, RightSettings, may
from node.base.peers.serving import check_trusted


def machine(name: str, *roles: str) -> Member:
    node, owner = NodeId(name.encode().ljust(16)), OwnerId(bytes(16))
    return Member(node, bytes(32), name, owner, "ana", True, frozenset(roles), "live", None, True, (), None)


ME, OTHER = machine("studio", "member", "worker"), machine("mini", "member")
UNTRUSTED = frozenset((right, OTHER.node) for right in BY_TRUST)
ALLOW_ALL = read_line(f"allow owner={base32(OTHER.owner)}")


def test_a_machine_without_a_yes_must_ask_whatever_the_others_may():
    for settings in (RightSettings(runs="mine", updates="mine"), RightSettings(policy=[ALLOW_ALL], updates="mine")):
        for must_ask, word in ((frozenset(), "yes"), (UNTRUSTED, "ask")):
            words = {may(right, ME, OTHER, replace(settings, must_ask=must_ask)).word for right in (RUN, INSTALL)}
            assert words == {word}


def test_only_a_manager_need_not_ask_and_nobody_passes_a_setting_that_is_off():
    settings = RightSettings(runs="ask", managers=frozenset({OTHER.node}))
    assert may(RUN, ME, OTHER, settings).word == "yes"
    assert may(RUN, ME, machine("third", "member"), settings).word == "ask"
    assert not may(INSTALL, ME, OTHER, settings)
    assert not may(INSTALL, ME, OTHER, RightSettings(must_ask=UNTRUSTED))


def test_a_machine_that_is_not_trusted_is_refused_conversations():
    def check(**settings) -> None:
        incoming = Incoming(channel_pair(OTHER.node)[0], 0, b"")
        check_trusted(incoming, SimpleNamespace(member=lambda node: OTHER), RightSettings(**settings))

    check()
    check(must_ask=frozenset({("runs", OTHER.node)}), speakers=[OTHER.node])
    for must_ask, speakers in ((frozenset({("runs", OTHER.node)}), []), (UNTRUSTED, [OTHER.node])):
        with pytest.raises(Refused, match="not trusted"):
            check(must_ask=must_ask, speakers=speakers)


@pytest.mark.parametrize(
    ("approver", "settings", "effect", "counts"),
    [
        (OTHER, RightSettings(), None, True),
        (replace(OTHER, is_ephemeral=True), RightSettings(), None, False),
        (OTHER, RightSettings(approvers=frozenset({OTHER.node})), push_effect, True),
        (OTHER, RightSettings(runs="mine"), push_effect, False),
        (OTHER, RightSettings(terminals="mine"), push_effect, True),
        (OTHER, RightSettings(terminals="mine", must_ask=UNTRUSTED), push_effect, False),
        (machine("screen", "viewer"), RightSettings(terminals="mine"), push_effect, False),
        (OTHER, RightSettings(runs="mine"), job_effect, True),
        (OTHER, RightSettings(runs="ask"), job_effect, False),
        (OTHER, RightSettings(runs="mine", policy=[ALLOW_ALL]), job_effect, False),
    ],
)
def test_an_approval_gives_no_more_than_the_approver_has(approver, settings, effect, counts):
    refusal = approval_refusal(ME, approver, settings, effect and effect(ME, settings), [])
    assert (refusal is None) is counts


@pytest.mark.parametrize(
    ("author", "opened"),
    [
        (OTHER, [b"text", b"text"]),
        (machine("mini", "worker"), [None, b"text"]),
        (machine("mini", "relay"), [None, None]),
        (replace(OTHER, state="expelled"), [None, None]),
    ],
)
def test_a_sealed_record_counts_only_from_a_machine_with_the_role_for_it(author, opened):
    keyring = SimpleNamespace(fleet={0: b"k" * 32})
    replica = SimpleNamespace(me=ME, member=lambda node: author)
    body = FleetSealer(author.node, keyring.fleet, lambda node: True, entropy=bytes).seal(b"text")
    assert [make(keyring, replica).unseal(body, author.node) for make in (make_sealer, make_brake_sealer)] == opened


def test_a_version_on_trial_takes_no_task(monkeypatch: pytest.MonkeyPatch):
    assert purposes.refusal(purposes.PURPOSES, purposes.PURPOSE_OFFER.number, OTHER) == ""
    monkeypatch.setattr(purposes, "IS_TRIAL", True)
    assert purposes.refusal(purposes.PURPOSES, purposes.PURPOSE_OFFER.number, OTHER) == purposes.BUSY
