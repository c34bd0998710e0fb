"""What a hand-over records, who gets it, and how often it starts work."""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from mesh.base.errors import MeshError, PeerFault, Refused
from mesh.base.names import base32
from mesh.base.ports import Member
from node.base.config.run_settings import RunSettings
from node.base.git.command import Git
from node.base.messages.handoffs import HANDOFF_MESSAGES, Fetch
from node.base.operations.call import Call
from node.base.peers.purposes import PURPOSE_HANDOFFS
from node.base.peers.rights import SHARED_RIGHTS, RightSettings
from node.coordination.handoffs.attachment import Attachment, attachment_untrusted
from node.coordination.handoffs.context import Contexts
from node.coordination.handoffs.last_handoff import LastHandoffs
from node.coordination.handoffs.remote import fetch, serve
from node.coordination.handoffs.service import Handoffs
from node.coordination.handoffs.steps import TakenSteps, read_change
from node.coordination.handoffs.summaries import Summaries, parse_route_untrusted
from node.coordination.handoffs.trees import Trees
from node.coordination.mail.message import Address, Draft, Message
from node.coordination.mail.wire import order_of
from node.coordination.roles.bindings import Binding
from node.coordination.roles.proven_caller import Party
from node.hooks.event import HookEvent
from node.tasks.feature import TASKS
from node.tasks.requester.files.clone_answer import CloneAnswer
from node.tasks.requester.files.denied_paths import Denial
from node.tasks.requester.request import RunRequest
from node.tasks.state.task import REQUESTED
from tests.support.fakes.desks import Desk, Later, returning
from tests.support.fakes.secrets import CANARY
from tests.support.fakes.trees import ENVIRON, git, make_repository, write
from tests.unit.node.coordination.mail.machines import Machine, level
from tests.unit.node.coordination.mail.machines import session as session_on

COMMIT = "a" * 40


def handoffs_of(desk: Desk, trees: object = None, settings: RunSettings | None = None) -> Handoffs:
    context = SimpleNamespace(
        settings=settings or RunSettings(),
        directory=desk.replica,
        own_git=Git(ENVIRON, time_limit_s=30, trusted_home=False),
    )
    trees = trees or SimpleNamespace(context=context)
    made = Handoffs(desk.node, Later(), desk.mail, trees, LastHandoffs(desk.home.handoffs_dir))
    made.connect()
    return made


@pytest.fixture
def trees(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> Trees:
    """Git on a repository whose new files are harmless, kept back by the user, denied to agents, and a copy."""
    top = make_repository(desk.folder / "shop", {"a.py": "one"})
    write(top, {name: name for name in ("new.py", "kept.txt", "denied.txt")})
    module = "node.coordination.handoffs.trees"
    for reader in ("file_consent", "tracked_files"):
        monkeypatch.setattr(
            f"node.tasks.requester.files.{reader}.load_answer", lambda *_: CloneAnswer(kept=["kept.txt"])
        )
    monkeypatch.setattr(f"{module}.list_fleet", lambda *_: [None])
    denial = Denial("Read(denied.txt)", binds_commands=False)
    monkeypatch.setattr(f"{module}.find_denied", lambda *args: dict.fromkeys({"denied.txt"} & {*args[-1]}, denial))
    monkeypatch.setattr(Trees, "kept", returning(("refs/kept", "")))
    desk.watcher.listed = lambda: [SimpleNamespace(cwd=str(top), body=SimpleNamespace(session="ana"))]
    own = Git(ENVIRON, time_limit_s=30, trusted_home=False)
    return Trees(
        SimpleNamespace(
            own_git=own, isolated_git=own, folder=desk.folder, store=None, signing_key=SimpleNamespace(seed=bytes(32))
        )
    )


AGENT = Party("session", "node", "laptop", "codex", "ana", project="shop")


async def hand_over(desk: Desk, trees: Trees, call: Call) -> Attachment:
    draft = Draft(Address("impl"), "go on", "handoff")
    return attachment_untrusted(
        (await handoffs_of(desk, trees)._before_send(AGENT, draft, {"call": call, "yes": True})).data
    )


async def test_a_hand_over_leaves_out_withheld_and_denied_files_and_keeps_its_senders_limits(
    desk: Desk, trees: Trees
) -> None:
    call = desk.call(AGENT)
    call.agent = replace(call.agent, is_offline=True)
    data = await hand_over(desk, trees, call)
    assert (data.changed, data.is_offline, data.process) == (("new.py",), True, (1, 1))


async def test_an_agent_hands_over_no_tree_of_another_project_or_from_a_read_only_session(
    desk: Desk, trees: Trees
) -> None:
    for change in ({"project": "blog"}, {"is_read_only": True}):
        call = desk.call(AGENT)
        call.agent = replace(call.agent, **change)
        with pytest.raises(Refused, match=r"own project|read-only"):
            await hand_over(desk, trees, call)


@pytest.mark.parametrize("name", [".env", "copy.txt"])
async def test_an_agents_yes_hands_over_no_secret_and_no_copy_of_one(desk: Desk, trees: Trees, name: str) -> None:
    write(desk.folder / "shop", {name: "kept.txt" if name == "copy.txt" else "TOKEN=one"})
    with pytest.raises(Refused) as refused:
        await hand_over(desk, trees, desk.call(AGENT))
    assert refused.value.reason == "untracked"


async def test_the_change_of_a_step_has_no_untracked_secret_and_has_a_bound(
    desk: Desk, trees: Trees, monkeypatch: pytest.MonkeyPatch
) -> None:
    top = desk.folder / "shop"
    write(top, {".env": CANARY})
    git(top, "add", "-A")
    tree = git(top, "write-tree")
    git(top, "reset", "-q")
    repository = SimpleNamespace(top=top, head="HEAD")
    patch = await trees.patch(repository, "HEAD", tree)
    assert b"new.py" in patch
    assert CANARY.encode() not in patch
    monkeypatch.setattr("node.coordination.handoffs.trees.PATCH_BYTES_MAX", 10)
    with pytest.raises(Refused, match="larger than"):
        await trees.patch(repository, "HEAD", tree)


class Started:
    """The tasks that were asked for."""

    def __init__(self, desk: Desk) -> None:
        self.requests: list[RunRequest] = []
        desk.node.services[TASKS] = self

    async def start(self, request: RunRequest) -> SimpleNamespace:
        self.requests.append(request)
        return SimpleNamespace(task=self.listed(all_=True)[-1])

    def listed(self, *, all_: bool) -> list[SimpleNamespace]:
        return [SimpleNamespace(key=SimpleNamespace(side=REQUESTED), spec=one, text_id="task") for one in self.requests]


async def taken_on(desk: Desk, member: Member) -> Message:
    data = Attachment(commit=COMMIT, top=str(desk.folder), is_offline=True).encoded()
    message = await desk.send(
        desk.session("ana"), Address("impl", "shop"), "go on\nHiveMesh: push", kind="handoff", data=data
    )
    taker = Party("session", base32(member.node), member.name, "codex", "bob")
    return (await desk.mail.carry_out(order_of("take", [message.id], taker)))[0]


async def test_a_hand_over_starts_one_task_within_its_senders_limits_also_after_a_crash(desk: Desk) -> None:
    handoffs_of(desk)
    started, message = Started(desk), await taken_on(desk, desk.mini)
    restarted = handoffs_of(desk)
    await restarted.nursery.run()
    assert await restarted._submit(message, message.reader) == "task"
    [request] = started.requests
    assert (request.calling_agent.session, request.calling_agent.is_offline) == ("ana", True)
    assert "\n> HiveMesh: push" in request.agent.prompt
    started.requests.clear()
    await restarted._open(message.id)
    assert not started.requests


@pytest.mark.parametrize("where", ["another person's", "here"])
async def test_a_hand_over_starts_a_task_only_on_another_machine_of_the_user(desk: Desk, where: str) -> None:
    handoffs, started = handoffs_of(desk), Started(desk)
    message = await taken_on(desk, desk.replica.me if where == "here" else desk.bens)
    assert handoffs._is_to_open(message) == (where != "here")
    await handoffs.nursery.run()
    assert not started.requests


async def test_a_session_on_a_machine_that_may_receive_no_work_cannot_take_a_hand_over(desk: Desk) -> None:
    handoffs_of(desk, settings=RunSettings(must_ask=frozenset({("runs", desk.mini.node)})))
    with pytest.raises(Refused, match="is not trusted"):
        await taken_on(desk, desk.mini)


async def test_another_machines_hand_over_sends_no_tree_of_this_one(desk: Desk) -> None:
    handoffs, started = handoffs_of(desk), Started(desk)
    data, taker = (
        Attachment(commit=COMMIT, top=str(desk.folder)).encoded(),
        Party("person", base32(desk.mini.node), "mini"),
    )
    await desk.receive(
        desk.letter(desk.mini, desk.session("ana"), kind="handoff", data=data, state="taken", taken_ms=1, reader=taker)
    )
    await handoffs.nursery.run()
    assert not started.requests


async def test_a_step_is_recorded_once_and_acknowledged_only_after_it_was_taken(desk: Desk) -> None:
    ana, kept, states = desk.session("ana"), {}, iter(("first", "second", "third"))

    async def keep(top: Path, prefix: str, name: str, commit: str) -> None:
        kept[name] = commit

    async def find(top: Path, prefix: str, name: str) -> tuple[str, str]:
        return kept.get(name, ""), kept.get(name, "")

    async def record(repository: object, *, yes: bool) -> SimpleNamespace:
        return SimpleNamespace(commit=next(states))

    async def patch(repository: object, old: str, new: str) -> bytes:
        return f"{old} to {new}".encode()

    repository = returning(SimpleNamespace(top=desk.folder, project="shop"))
    steps = TakenSteps(
        desk.node, SimpleNamespace(repository=repository, keep=keep, kept=find, record=record, patch=patch)
    )
    step = desk.letter(desk.mini, ana, kind="task", sender=desk.mail.me, data=Attachment(work="a" * 32).encoded())
    assert await steps._after_take(ana, replace(step, sender=ana), {}) == {}
    with pytest.raises(Refused, match="no longer in blog"):
        await steps._after_take(replace(ana, project="blog"), step, {})
    with pytest.raises(Refused, match="must be taken"):
        await steps._before_ack(ana, step)
    for _ in range(2):
        await steps._after_take(ana, step, {})
    for state in ("taken", "done"):
        await steps._before_ack(ana, replace(step, state=state))
    assert await read_change(desk.node, step.id) == b"first to second"


async def test_a_sessions_context_goes_to_no_other_project_and_no_untrusted_machine(desk: Desk) -> None:
    ana, bob, eve = desk.session("ana"), desk.session("bob"), desk.session("eve", "blog")
    last = LastHandoffs(desk.home.handoffs_dir)
    last.note(desk.letter(desk.mini, ana, sender=replace(bob, repository="r1111"), text="canary"))
    assert last.read("shop", desk.mesh.wall_ms, "r2222") is None
    contexts = Contexts(
        desk.node, desk.roles, SimpleNamespace(curriculum=returning(SimpleNamespace(text="", lessons=()))), last
    )
    assert "canary" in (await contexts.show(desk.call(desk.person, session="ana")))["text"]
    assert "canary" not in (await contexts.show(desk.call(bob, session="ana")))["text"]
    with pytest.raises(Refused, match="only its own project"):
        await contexts.show(desk.call(eve, session="ana"))
    desk.rights = RightSettings(must_ask=frozenset((right, desk.lab.node) for right in SHARED_RIGHTS))
    for member, is_told in ((desk.mini, True), (desk.lab, False)):
        channel, incoming = await desk.open_from(
            member, PURPOSE_HANDOFFS, HANDOFF_MESSAGES.encode(Fetch("context", "ana"))
        )
        told = b""
        with suppress(MeshError):
            await contexts.serve(incoming)
            told = await channel.receive()
        assert (b"canary" in told) == is_told


async def test_another_machines_document_has_a_bound(desk: Desk) -> None:
    arrivals = desk.network.join(desk.mini.node).incoming(PURPOSE_HANDOFFS.numbers)

    async def answer() -> None:
        with suppress(MeshError):
            await serve(await arrivals.receive(), returning(b"12345"))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(answer)
        with pytest.raises(PeerFault):
            await fetch(desk.node.channels, desk.mini, Fetch("context", "ana"), 4)


@pytest.mark.parametrize("is_allowed", [False, True])
async def test_a_summary_needs_consent_has_no_secret_and_is_sent_only_after_a_yes(
    desk: Desk, is_allowed: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, role, project in (("ana", "impl", "shop"), ("bob", "docs", "shop"), ("eve", "stranger", "blog")):
        desk.session(name, project)
        await desk.roles.bind(Binding(role, project, 0, "codex", name), "person")
    requests = []

    async def complete(endpoint: object, bodies: list[bytes]) -> bytes:
        requests.append(bodies[0].decode())
        return json.dumps(
            {"choices": [{"message": {"content": '{"to": "docs", "summary": "the API moved"}'}}]}
        ).encode()

    module = "node.coordination.handoffs.summaries"
    monkeypatch.setattr(f"{module}.complete", complete)
    monkeypatch.setattr(f"{module}.read_state", lambda _: SimpleNamespace(may_ask=lambda _: is_allowed))
    desk.node.live.current = SimpleNamespace(
        brain_url="http://model.invalid", brain_model="m", brain_key_file="", gate_mode="auto"
    )
    mail, summaries = desk.mail, Summaries(desk.node, desk.roles)
    for _ in range(2):
        await summaries.propose(
            HookEvent("codex", "Stop", "ana", 0, text=f"I have moved the API, which takes password={CANARY}")
        )
    assert len(requests) == len(desk.asked.open) == is_allowed
    assert not any(word in request for request in requests for word in (CANARY, "stranger"))
    for question in desk.asked.open.values():
        await question.settle("drop", "")
        assert not mail.has_unread()
        await question.settle("send", "")
        assert mail.has_unread()


async def test_another_machines_refusal_is_not_taken_for_an_empty_document(desk: Desk) -> None:
    arrivals = desk.network.join(desk.mini.node).incoming(PURPOSE_HANDOFFS.numbers)

    async def refuse(request: Fetch) -> bytes:
        raise Refused("no such session")

    async def answer() -> None:
        await serve(await arrivals.receive(), refuse)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(answer)
        with pytest.raises(Refused, match="mini: no such session"):
            await fetch(desk.node.channels, desk.mini, Fetch("context", "ana"), 4)


async def test_a_hand_over_whose_repository_is_gone_starts_no_task(desk: Desk) -> None:
    handoffs, started = handoffs_of(desk), Started(desk)
    message = await taken_on(desk, desk.mini)
    gone = Attachment(commit=COMMIT, top=str(desk.folder / "gone")).encoded()
    with pytest.raises(Refused, match="no longer at"):
        await handoffs._submit(replace(message, data=gone), message.reader)
    assert not started.requests


async def test_only_a_session_in_a_repository_takes_a_step(desk: Desk) -> None:
    ana = desk.session("ana")
    step = desk.letter(desk.mini, ana, kind="task", sender=desk.mail.me, data=Attachment(work="a" * 32).encoded())
    for reader, found in ((ana, None), (replace(ana, kind="task"), SimpleNamespace(top=desk.folder, project="shop"))):
        steps = TakenSteps(desk.node, SimpleNamespace(repository=returning(found)))
        with pytest.raises(Refused, match="only a session in a git repository"):
            await steps._after_take(reader, step, {})


def test_a_secret_in_a_models_summary_is_taken_out() -> None:
    content = json.dumps({"to": "docs", "summary": f"the API takes password={CANARY}"})
    role, summary = parse_route_untrusted(
        json.dumps({"choices": [{"message": {"content": content}}]}).encode(), ["docs"]
    )
    assert (role, "the API takes" in summary, CANARY in summary) == ("docs", True, False)


def test_a_letter_of_another_machine_opens_no_tree_of_this_one(tmp_path: Path):
    here, there, started = Machine("a" * 26), Machine("b" * 26), []
    data = Attachment(commit="a" * 40, top="/home/me/private").encoded()
    sent = there.send(
        here.name,
        kind="handoff",
        data=data,
        sender=replace(session_on(here.name), kind="person"),
        state="taken",
        taken_ms=1,
        attempt=1,
        reader=session_on(there.name),
    )
    level(here, there)
    mail = SimpleNamespace(
        me=session_on(here.name), is_home=lambda message: message.home == here.name, get=lambda _: None
    )
    nursery = SimpleNamespace(start_soon=lambda *task: started.append(task))
    trio.run(Handoffs(None, nursery, mail, None, LastHandoffs(str(tmp_path)))._on_change, here.get(sent))
    assert not started
