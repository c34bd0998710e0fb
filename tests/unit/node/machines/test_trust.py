"""Who gets rights on a machine: by a person's word there, by an inviter's answer, and by the setting ``managed``."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from mesh.base.codec import encode
from mesh.records.kinds import INTRODUCTION, Role
from node.base.config.live import LiveSettings
from node.machines.introductions import Introductions
from node.machines.invite_answers import InviteAnswer, InviteAnswers
from node.machines.joint_introductions import JointIntroductions
from node.machines.managed import Managed, ManagedNote, open_note
from node.machines.membership.scripted_joins import ScriptedJoins
from node.machines.trust import TrustHandlers
from tests.support.fakes.bare_node import ADMIN, Fleet, call, listed, sealer_of, trust
from tests.support.fakes.bare_node import fleet as fleet
from tests.support.fakes.desk import refused
from tests.support.fakes.meshes import Machine

INVITE = b"i" * 16
OPEN = 'runs = "mine"\nterminals.allow = "mine"\n'


def handlers_of(node: Any) -> TrustHandlers:
    return TrustHandlers(node.home, node.replica, node.live, dict, InviteAnswers(node.replica, node.sealer))


async def rights(node: Any, name: str) -> set[str]:
    shown: Any = await handlers_of(node).show(call(machine=name))
    return {right for right, word in shown["machines"][0].items() if word == "yes"}


def publish(fleet: Fleet, author: Machine, key: bytes, body: bytes = b"") -> None:
    fleet.records.append(fleet.sign(author, INTRODUCTION, key, sealer_of(author).seal(body)))


async def test_another_persons_machine_cannot_be_given_the_rights_of_ones_own(fleet: Fleet) -> None:
    fleet.machine("bens", owner=fleet.ben)
    node = fleet.open()
    with refused("role"):
        await handlers_of(node).change(call(machine="bens", sessions="yes"))
    assert node.live.session_answerers() == ()


async def test_a_no_ends_what_a_yes_gave_to_one_machine(fleet: Fleet) -> None:
    mini, _ = fleet.machine("mini"), fleet.machine("tower")
    node = fleet.open(settings=OPEN)
    handlers = handlers_of(node)
    await handlers.decide(node.replica.member(mini.node), is_allowed=True)
    assert await rights(node, "mini") >= {"runs", "terminals", "sessions"}
    assert node.live.trusted(mini.node) >= {"runs", "terminals"}
    assert await rights(node, "tower") == set()
    await handlers.change(call(machine="mini", sessions="no", must_ask="yes"))
    assert await rights(node, "mini") == set()
    assert ("terminals", mini.node) in node.live.refused()
    assert node.live.trusted(mini.node) == set()


async def test_a_no_after_a_join_ends_the_trust_in_the_inviter(fleet: Fleet) -> None:
    node = fleet.open(fleet.machine("me"), OPEN)
    await trust(node, fleet.founder)
    await handlers_of(node).change(call(machine="studio", sessions="no", untrusted=True))
    assert await rights(node, "studio") == set()


async def test_a_no_to_the_last_approver_does_not_leave_the_list_that_means_all(fleet: Fleet) -> None:
    mini, tower = fleet.machine("mini"), fleet.machine("tower")
    node = fleet.open(settings=f"{OPEN}answer_from = {listed(mini)}\n")
    await trust(node, mini, tower)
    await handlers_of(node).change(call(machine="mini", approvals="no"))
    assert node.live.task_answerers() == (fleet.founder.node,)


async def test_a_join_forgets_the_trust_in_earlier_machines(fleet: Fleet) -> None:
    mini, tower = fleet.machine("mini"), fleet.machine("tower")
    await trust(node := fleet.open(), mini)
    await handlers_of(node).trust_fleet([tower.node])
    assert handlers_of(node).fully_trusted() == (tower.node,)


@pytest.mark.parametrize("author", ["issuer", "untrusted issuer", "other admin", "no admin"])
async def test_a_yes_on_another_machine_counts_only_from_a_trusted_admin_about_its_own_invite(
    fleet: Fleet, author: str
) -> None:
    me, admin, member = fleet.machine("me"), fleet.machine("admin", roles=ADMIN), fleet.machine("member")
    new = fleet.machine("new", invite=INVITE)
    if author == "no admin":
        publish(fleet, member, b"t" + new.node)
    else:
        publish(fleet, admin if author == "other admin" else fleet.founder, b"t" + INVITE)
    node = fleet.open(me, OPEN)
    await trust(node, admin, member, *([] if author == "untrusted issuer" else [fleet.founder]))
    await handlers_of(node).follow_answers()
    assert ("terminals" in await rights(node, "new")) == (author == "issuer")


@pytest.mark.parametrize("author", ["issuer", "issuer without the right", "other admin", "issuer for another host"])
async def test_an_answer_about_an_invite_gives_only_what_its_issuer_has_here(fleet: Fleet, author: str) -> None:
    me, admin = fleet.machine("me"), fleet.machine("admin", roles=ADMIN)
    fleet.machine("new", invite=INVITE)
    sender = admin if author == "other admin" else fleet.founder
    host = admin if author == "issuer for another host" else me
    publish(fleet, sender, b"i" + INVITE, encode(InviteAnswer((host.node[:4],), ())))
    speakers = "" if author == "issuer without the right" else f"sessions.answer_from = {listed(sender)}\n"
    node = fleet.open(me, OPEN + speakers)
    await handlers_of(node).follow_answers()
    assert ("sessions" in await rights(node, "new")) == (author == "issuer")


async def test_a_late_yes_in_the_inbox_does_not_undo_a_no(fleet: Fleet) -> None:
    mini = fleet.machine("mini")
    node = fleet.open(settings=OPEN)
    handlers, member = handlers_of(node), node.replica.member(mini.node)
    introduction = Introductions(node, handlers, None)._proposal(member)
    scripted = ScriptedJoins(node.replica, None, handlers, None)._proposal([member])
    await introduction.settle(False)
    assert ("terminals", mini.node) in node.live.refused()
    with refused("changed"):
        await introduction.settle(True)
    await scripted.settle(True)
    assert (await rights(node, "mini"), node.live.trusted(mini.node)) == (set(), set())


async def test_a_no_to_a_machine_that_joined_unasked_closes_its_invite(fleet: Fleet) -> None:
    mini, invites = fleet.machine("mini", invite=INVITE), {INVITE}
    node = fleet.open(settings=OPEN)

    async def close(invite: bytes) -> None:
        invites.remove(invite)

    joins = ScriptedJoins(node.replica, SimpleNamespace(close=close), handlers_of(node), None)
    proposal = joins._proposal([node.replica.member(mini.node)])
    await proposal.settle(False)
    assert (invites, proposal.published, await rights(node, "mini")) == (set(), False, set())


async def test_managed_is_for_the_owners_admins_and_a_no_that_it_would_override_is_refused(fleet: Fleet) -> None:
    me = fleet.machine("me")
    fleet.machine("mini")
    fleet.machine("bens", owner=fleet.ben, roles=ADMIN)
    node = fleet.open(me, "managed = true\n")
    await Managed(node, open_note(node)).review()
    assert node.live.managers() == {fleet.founder.node}
    with refused("managed"):
        await handlers_of(node).change(call(machine="studio", sessions="no"))


@pytest.mark.parametrize("end", ["another fleet", "removed"])
async def test_managed_ends_with_the_membership_for_which_it_was_given(fleet: Fleet, end: str) -> None:
    me = fleet.machine("me")
    if end == "removed":
        fleet.expel(fleet.founder.key, me.node)
    node = fleet.open(me, "managed = true\n")
    note = open_note(node)
    await note.save(ManagedNote(me.node.hex() if end == "removed" else "ab" * 16))
    await Managed(node, note).review()
    assert node.live.managers() == set()
    assert "managed" not in node.home.config_file.read_text()


async def test_managed_is_tied_to_the_first_fleet(fleet: Fleet) -> None:
    me = fleet.machine("me")
    node = fleet.open(me, "managed = true\n")
    await Managed(node, open_note(node)).review()
    assert open_note(node).state == ManagedNote(me.node.hex())


async def test_a_limited_no_for_several_machines_reaches_each_as_a_limited_one(fleet: Fleet) -> None:
    async def answer(item: Any, **terms: bool) -> Any:
        answers.append(terms)
        return SimpleNamespace(note="")

    answers: list[dict[str, bool]] = []
    mini, node = fleet.machine("mini"), fleet.open()
    body = SimpleNamespace(request=b"", of_session=SimpleNamespace(inherited=()))
    item = SimpleNamespace(node=fleet.founder.node, text_id="item", body=body)
    joint = JointIntroductions(node.replica, SimpleNamespace(core=SimpleNamespace(answer=answer)))
    await joint._proposal(node.replica.member(mini.node), [(node.replica.me, item)]).settle_limited()
    assert answers == [{"allow": False, "is_limited": True}]


@pytest.mark.parametrize(
    ("name", "word", "reason"), [("bens", "yes", "role"), ("worker", "no", "role"), ("mini", "no", "trusted")]
)
async def test_an_answer_about_receiving_work_that_would_have_no_effect_is_not_stored(
    fleet: Fleet, name: str, word: str, reason: str
) -> None:
    mini, new = fleet.machine("mini"), fleet.machine("new")
    fleet.machine("bens", owner=fleet.ben)
    fleet.machine("worker", roles=Role.WORKER)
    await trust(node := fleet.open(settings=OPEN), mini)
    await handlers_of(node).change(call(machine="new", receives=word))
    with refused(reason):
        await handlers_of(node).change(call(machine=name, receives=word))
    assert node.live.recipients() == {new.node: word == "yes"}


async def test_a_right_that_an_option_of_up_fixes_is_not_changed(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(LiveSettings, "overridden", ("runs",))
    node = fleet.open(settings=OPEN)
    with refused("overridden"):
        await handlers_of(node).change(call(runs="off", terminals="off"))
    assert node.home.config_file.read_text() == OPEN
    await handlers_of(node).change(call(terminals="off"))
    assert node.live.current.terminals_allow == "off"
