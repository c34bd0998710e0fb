"""What a host takes from which machine, and what a source sends."""

from __future__ import annotations

from contextlib import closing, nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import apsw
import pytest
import trio

from mesh.base.clock import read_clock
from mesh.base.codec import encode
from mesh.base.crypto import Context
from mesh.base.errors import PeerFault, Refused
from mesh.base.names import base32
from mesh.base.ports import Incoming
from mesh.records.kinds import GRANT_REVOCATION, Role
from mesh.records.schemas import AboutBody
from node.base import replies
from node.base.messages import publishing as wire
from node.machines.access.handlers import AccessHandlers
from node.machines.access.publishing import host
from node.machines.access.publishing import source as sending
from node.machines.access.publishing.feature import INDEX_SOURCE
from node.machines.access.publishing.host import Host
from node.machines.access.publishing.source import Source
from node.machines.mesh import MESH
from node.sessions.share.index_source import Source as IndexSource
from node.sessions.share.index_source import keep_source
from query.access.grant_store import Register
from query.access.messages import GrantCopies, RevocationBody
from query.access.publications import Publication
from query.indexing.project_files import ProjectFiles
from tests.support.fakes.bare_node import ADMIN, IDLE, Channel, Fleet, call, replies_to
from tests.support.fakes.bare_node import fleet as fleet
from tests.support.fakes.channels import FakeNetwork
from tests.support.fakes.desk import refused
from tests.support.fakes.desks import returning
from tests.support.fakes.grants import grant
from tests.support.fakes.indexes import write_without_git
from tests.support.fakes.meshes import Machine
from tests.support.fakes.trees import make_repository


def with_grants(fleet: Fleet, me: Machine | None = None, settings: str = "") -> Any:
    node = fleet.open(me, settings)
    node.grants = fleet.stack.enter_context(closing(Register(node.home.grants_db)))
    node.parts[MESH.name] = SimpleNamespace(grants=node.grants)

    async def step(*_: object, **__: object) -> wire.ServerPlan:
        return wire.ServerPlan()

    async def load(feature: object) -> Any:
        return SimpleNamespace(plan=step, order=step, open=step, close_if_unused=step)

    node.load = load
    return node


async def ask(node: Any, sender: Machine, action: str, answer: Any = None) -> str:
    """Send a request about the project ``p``; returns the reason of a refusal."""
    request = wire.PublishRequest("p", action, "docs.example.org", 8787)
    *_, last = await replies_to(Host(node, IDLE).answer, sender, wire.PUBLISHING_MESSAGES, request, answer)
    return last.reason if isinstance(last, wire.HostRefusal) else ""


@pytest.mark.parametrize("case", ["relay", "worker", "closed relay", "no admin", "another person's admin"])
async def test_only_a_mere_relay_serves_unasked_and_only_for_its_owners_admin(fleet: Fleet, case: str) -> None:
    me = fleet.machine("me", roles=Role.WORKER if case == "worker" else Role.RELAY)
    others = {"no admin": fleet.machine(), "another person's admin": fleet.machine(owner=fleet.ben, roles=ADMIN)}
    node = with_grants(fleet, me, 'phone.forward = "off"\n' * (case == "closed relay"))
    for action in ("accept", "open"):
        assert await ask(node, others.get(case, fleet.founder), action) == ("" if case == "relay" else "not_accepted")
    assert bool(node.grants.publications()) == (case == "relay")


async def test_an_accepted_project_is_its_sources_alone_and_opens_no_port(fleet: Fleet) -> None:
    mini, tower = fleet.machine("mini"), fleet.machine("tower")
    node = with_grants(fleet)
    await Host(node, IDLE).accept(call(project="p", node="mini"))
    with refused("taken"):
        await Host(node, IDLE).accept(call(project="p", node="tower"))
    await ask(node, tower, "remove")
    assert node.grants.publications()["p"].node == mini.node
    assert [await ask(node, tower, "grants"), await ask(node, mini, "open")] == ["not_accepted"] * 2
    await ask(node, mini, "remove")
    assert node.grants.publications() == {}


async def test_a_host_keeps_its_own_grants_and_index_of_that_name(fleet: Fleet) -> None:
    mini = fleet.machine("mini")
    node = with_grants(fleet)
    grant(node.grants, read_clock())
    with refused("taken"):
        await Host(node, IDLE).accept(call(project="p", node="mini"))
    node.grants.store_publication(Publication("own", "hosted", mini.node, "mini"))
    node.home.index_dir.mkdir(exist_ok=True)
    write_without_git(index := node.home.index_dir / "own.db", "own", {"README.md": "# Own\n\nSome text.\n"})
    with closing(apsw.Connection(str(index))) as database:
        database.execute("UPDATE meta SET value = '/own' WHERE value = '/dev/null'")
    await Host(node, IDLE).remove("own")
    assert index.exists()


async def test_grants_are_taken_only_with_the_sources_signature_for_this_very_request(fleet: Fleet) -> None:
    mini = fleet.machine("mini")
    node = with_grants(fleet)
    await Host(node, IDLE).accept(call(project="p", node="mini"))
    content, sent = encode(GrantCopies(())), []

    def sign(ready: wire.HostReady) -> wire.SignedGrants:
        data = wire.signed_bytes(fleet.founder.node, ready.nonce, "p", content)
        sent.append(wire.SignedGrants(content, mini.key.sign(Context.GRANTS, fleet.mesh, data), ""))
        return sent[0]

    assert [await ask(node, mini, "grants", sign) for _ in range(2)] == ["", "invalid"]


async def test_the_project_of_a_removed_machine_is_no_longer_served(fleet: Fleet) -> None:
    mini, gone = fleet.machine("mini"), fleet.machine("gone")
    fleet.expel(fleet.founder.key, gone.node)
    node = with_grants(fleet)
    for project, source in (("kept", mini), ("p", gone)):
        node.grants.store_publication(Publication(project, "hosted", source.node, "source"))

    async def stop() -> None:
        scope.cancel()
        await trio.sleep_forever()

    changes = SimpleNamespace(receive=stop)
    node.replica.changes = lambda _: nullcontext(changes)
    with trio.CancelScope() as scope:
        await Host(node, IDLE)._run_departures()
    assert list(node.grants.publications()) == ["kept"]


async def test_a_source_sends_nothing_after_a_restore_or_to_a_removed_or_second_host(fleet: Fleet) -> None:
    mini, gone = fleet.machine("mini"), fleet.machine("gone")
    fleet.machine("tower")
    fleet.machine("bens", owner=fleet.ben)
    fleet.expel(fleet.founder.key, gone.node)
    node = with_grants(fleet)
    node.is_restored = lambda: True
    source, one = Source(node, IDLE), Publication("p", "published", mini.node, "mini")
    assert "restored" in (await source.confirm(one))["problem"]
    assert "no longer a member" in (await source.confirm(one._replace(node=gone.node)))["problem"]
    with refused("role"):
        await source.host_server(call(project="p", node="bens", step="plan"))
    node.grants.store_publication(one)
    with refused("taken"):
        await source.host_server(call(project="p", node="tower", step="plan"))


async def test_a_hosts_address_that_would_be_shell_code_is_not_stored(fleet: Fleet) -> None:
    node, one = with_grants(fleet), Publication("p", "published", bytes(16), "mini")
    node.grants.store_publication(one)
    for state in (wire.HostState(url="https://a.example", pin="$(id)"), wire.HostState(url="https://a.example/$(id)")):
        with pytest.raises(PeerFault):
            Source(node, IDLE)._store_address(one, ProjectFiles(node.home.index_dir, "p"), state)
    assert node.grants.publications() == {"p": one}


async def test_a_revocation_ends_a_grant_only_on_the_machine_that_it_names(fleet: Fleet) -> None:
    mini = fleet.machine("mini")
    node = with_grants(fleet)
    row, _ = grant(node.grants, read_clock())
    handlers = AccessHandlers(node.replica, node.grants, node.sealer)
    for key, about, is_active in (
        (row.grant + b"lost", fleet.founder, True),
        (b"a", mini, True),
        (b"b", fleet.founder, False),
    ):
        body = encode(AboutBody(about.node, encode(RevocationBody(row.grant))))
        await node.replica.publish(GRANT_REVOCATION, key, body)
        await handlers.apply()
        assert bool(node.grants.active(read_clock())) == is_active


async def test_no_token_is_made_for_another_repository_of_that_name(fleet: Fleet, tmp_path: Path) -> None:
    node = with_grants(fleet)
    grant(node.grants, read_clock())
    keep_source(node.home, "p", IndexSource("/another/p", "another"))
    here = make_repository(tmp_path / "p", {"a": "one"})
    with refused("other_repository"):
        await AccessHandlers(node.replica, node.grants, node.sealer, node.home).grant(
            call(project="p", folder=str(here))
        )
    assert len(node.grants.list()) == 1


@pytest.mark.parametrize(("free_bytes", "reason"), [(0, "limit"), (1 << 40, "invalid")])
async def test_an_index_is_installed_only_with_room_and_after_its_check(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch, free_bytes: int, reason: str
) -> None:
    monkeypatch.setattr(host, "free_bytes", lambda _: free_bytes)
    monkeypatch.setattr(host, "call_in_child", lambda *_: ["sh", "-c", "cat >/dev/null; exit 1"])
    mini = fleet.machine("mini")
    node = with_grants(fleet)
    await Host(node, IDLE).accept(call(project="p", node="mini"))
    messages, request = iter((wire.IndexStart("1", 4), wire.IndexChunk(b"junk"))), wire.PublishRequest("p", "index")
    channel = Channel(mini.node, lambda _: wire.PUBLISHING_MESSAGES.encode(next(messages)))
    await Host(node, IDLE).answer(Incoming(channel, 0, wire.PUBLISHING_MESSAGES.encode(request)))
    assert wire.PUBLISHING_MESSAGES.decode_untrusted(channel.sent[-1], bytes_max=4096).reason == reason
    assert not (node.home.index_dir / "p.db").exists()


async def test_the_hosts_that_leave_stop_serving_before_a_machine_is_removed(fleet: Fleet, nursery) -> None:
    machines = {name: fleet.machine(name) for name in ("removed", "invited", "kept")}
    node, network, hosts, wrappers = with_grants(fleet), FakeNetwork(), {}, {}
    for name, machine in machines.items():
        hosts[name] = with_grants(fleet, machine)
        hosts[name].grants.store_publication(Publication(name, "hosted", fleet.founder.node, "studio"))
        node.grants.store_publication(Publication(name, "published", machine.node, name))
        node.linked.add(machine.node)

        async def take(incoming: Incoming, name: str = name) -> None:
            nursery.start_soon(Host(hosts[name], IDLE).answer, incoming)

        network.join(machine.node).take = take
    issued = [{"node": base32(machines[name].node), "kept": name == "kept"} for name in ("invited", "kept")]
    node.handlers = {"machine.remove.plan": returning({"node": base32(machines["removed"].node), "issued": issued})}
    node.channels = network.join(fleet.founder.node)
    node.load, node.load_soon = returning(Source(node, IDLE)), lambda _: None
    node.wrap = wrappers.__setitem__
    INDEX_SOURCE.prepare(node, IDLE)

    async def remove(_: object) -> dict[str, Any]:
        return {"served": [project for one in hosts.values() for project in one.grants.publications()]}

    assert (await wrappers[replies.MACHINE_REMOVE](remove, call()))["served"] == ["kept"]


async def test_a_hosts_refusal_keeps_its_reason_and_says_how_to_agree(fleet: Fleet, nursery) -> None:
    mini, node, network = fleet.machine("mini"), with_grants(fleet), FakeNetwork()
    there = Host(with_grants(fleet, mini), IDLE)

    async def take(incoming: Incoming) -> None:
        nursery.start_soon(there.answer, incoming)

    network.join(mini.node).take = take
    node.linked.add(mini.node)
    node.channels, node.is_restored = network.join(fleet.founder.node), bool
    with pytest.raises(Refused, match="mini refuses p") as caught:
        await Source(node, IDLE).host_server(call(project="p", node="mini", step="plan"))
    assert caught.value.reason == "not_accepted"
    assert "share index accept p" in caught.value.hint


async def test_unpublishing_says_that_a_removed_host_is_not_told(fleet: Fleet) -> None:
    gone = fleet.machine("gone")
    fleet.expel(fleet.founder.key, gone.node)
    node = with_grants(fleet)
    node.grants.store_publication(Publication("p", "published", gone.node, "gone"))
    assert "will not be told" in (await Source(node, IDLE).unpublish(call(project="p")))["problem"]
    assert node.grants.publications() == {}


@pytest.mark.parametrize(("size", "reason"), [(0, "limit"), (4, "restored"), (5, "limit")])
async def test_an_empty_or_too_large_index_is_refused_before_the_host_is_asked(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch, size: int, reason: str
) -> None:
    monkeypatch.setattr(wire, "INDEX_BYTES_MAX", 4)
    monkeypatch.setattr(sending, "ensure_copy", lambda _: None)
    one, node = Publication("p", "published", fleet.machine("mini").node, "mini"), with_grants(fleet)
    node.is_restored = lambda: True
    node.home.index_dir.mkdir(exist_ok=True)
    (files := ProjectFiles(node.home.index_dir, "p")).index.write_bytes(bytes(size))
    with refused(reason):
        await Source(node, IDLE)._send_index(one, files)
