"""Which offered version a machine installs, and who has to agree."""

from __future__ import annotations

import io
import os
import zipfile
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest

from mesh.records.kinds import Role
from node.base.messages.update import UPDATE_MESSAGES, UpdateChunk, UpdateOffer, UpdateReport
from node.inbox.sources.questions import Proposal
from node.machines.update import receiver, stage
from node.machines.update.attempt import WHEEL, read_attempt, update_path
from node.machines.update.installation import Installation
from node.machines.update.package import read_wheel_untrusted
from node.machines.update.receiver import Receiver, answer_request
from node.machines.update.sender import Sender
from tests.support.fakes.bare_node import Fleet, call, replies_to, trust
from tests.support.fakes.bare_node import fleet as fleet
from tests.support.fakes.desk import refused
from tests.support.fakes.meshes import Machine
from tests.support.fakes.trees import write


def wheel_of(code: str = "", version: str = "99.0.0") -> bytes:
    files = {"hivemesh/__main__.py": code.encode(), f"hivemesh-{version}.dist-info/METADATA": b"Name: hivemesh\n"}
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        for name, data in files.items():
            archive.writestr(name, data)
    return buffer.getvalue()


class Updated:
    """A machine with an installation, and with the items of its inbox."""

    def __init__(self, fleet: Fleet) -> None:
        self.mini, self.new = fleet.machine("mini"), fleet.machine("new")
        self.bens, self.worker = fleet.machine("bens", owner=fleet.ben), fleet.machine("worker", roles=Role.WORKER)
        self.node = node = fleet.open()
        node.journal = SimpleNamespace(record=lambda *_, **__: None)
        node.linked.add(self.mini.node)
        self.installation = Installation(fleet.folder / "site/hivemesh")
        write(self.installation.root, {"packages/a": "", "__main__.py": ""})
        write(self.installation.about, {"RECORD": "", "METADATA": "", "INSTALLER": "pip\n"})
        self.items: list[Proposal] = []
        self.receiver = Receiver(node, node.home, node.replica, self, self.installation)

    async def ask_person(self, proposal: Proposal) -> str:
        self.items.append(proposal)
        return "item"

    def withdraw(self, key: str) -> None:
        pass

    def id_of(self, key: str) -> str:
        return "item"

    async def allow(self, word: str) -> None:
        self.node.home.config_file.write_text(f'updates = "{word}"\n')
        await self.node.live.reload()
        await trust(self.node, self.mini)

    async def offer(self, sender: Machine, wheel: bytes, **announced: str) -> list[str]:
        """Offer a wheel; returns the states of the replies."""
        package = read_wheel_untrusted(wheel)
        offer = replace(UpdateOffer(os.urandom(16), package.version, package.build, len(wheel), False), **announced)
        serve = partial(answer_request, self.receiver, None)
        replies = await replies_to(serve, sender, UPDATE_MESSAGES, offer, lambda _: UpdateChunk(wheel))
        return [reply.state for reply in replies]

    @property
    def has_started(self) -> bool:
        attempt = read_attempt(self.node.home)
        return attempt is not None and attempt.state == "started"


@pytest.fixture
def machine(fleet: Fleet) -> Iterator[Updated]:
    yield (found := Updated(fleet))
    if found.receiver._accepted:
        os.close(found.receiver._accepted[2])


async def test_only_a_trusted_member_of_the_owner_updates_unasked_and_one_at_a_time(machine: Updated) -> None:
    await machine.allow("mine")
    for sender in (machine.bens, machine.worker):
        assert await machine.offer(sender, wheel_of()) == ["refused"]
    assert await machine.offer(machine.new, wheel_of()) == ["ready", "asked"]
    await machine.receiver._keep_waiting()
    assert not machine.has_started
    assert await machine.offer(machine.mini, wheel_of()) == ["ready", "started"]
    assert machine.has_started
    assert await machine.offer(machine.mini, wheel_of()) == ["refused"]


async def test_no_older_or_unannounced_version_is_taken_and_none_where_updates_cannot_be(machine: Updated) -> None:
    await machine.allow("mine")
    assert await machine.offer(machine.mini, wheel_of(version="0.2.0")) == ["refused"]
    assert await machine.offer(machine.mini, wheel_of(version="0.2.0"), version="99.0.0") == ["ready", "refused"]
    write(machine.installation.work, {"plan.json": "{}"})
    assert await machine.offer(machine.mini, wheel_of()) == ["ready", "refused"]
    write(machine.installation.about, {"INSTALLER": "conda\n"})
    assert await machine.offer(machine.mini, wheel_of()) == ["refused"]
    write(machine.installation.about, {"INSTALLER": "pip\n"})
    await machine.allow("off")
    assert await machine.offer(machine.mini, wheel_of()) == ["refused"]
    assert not machine.has_started


async def test_a_right_that_ends_while_the_wheel_arrives_is_not_used(machine: Updated) -> None:
    await machine.allow("off")
    package = read_wheel_untrusted(wheel := wheel_of())
    offer = UpdateOffer(bytes(16), package.version, package.build, len(wheel), False)
    with refused("policy"):
        await machine.receiver.take(machine.node.replica.member(machine.mini.node), offer, wheel)
    assert machine.items == []


async def test_a_yes_is_for_the_very_wheel_that_was_shown(machine: Updated) -> None:
    await machine.allow("ask")
    wheel = wheel_of("shown")
    for _ in range(2):
        await machine.offer(machine.mini, wheel)
    replaced, item = machine.items
    with refused("changed"):
        await replaced.settle(True)
    stored = update_path(machine.node.home, WHEEL)
    stored.write_bytes(wheel_of("other"))
    with refused("changed"):
        await item.settle(True)
    stored.write_bytes(wheel)
    await machine.allow("off")
    with refused("policy"):
        await item.settle(True)
    assert not machine.has_started
    await machine.allow("ask")
    await item.settle(True)
    assert machine.has_started


async def test_a_no_installs_nothing(machine: Updated) -> None:
    await machine.allow("ask")
    await machine.offer(machine.mini, wheel_of())
    await machine.items[0].settle(False)
    assert read_attempt(machine.node.home).state == "declined"


async def test_another_persons_machine_can_neither_report_an_update_nor_be_offered_one(machine: Updated) -> None:
    noted = []

    async def note(*report: Any) -> None:
        noted.append(report)

    serve = partial(answer_request, machine.receiver, note)
    await replies_to(serve, machine.bens, UPDATE_MESSAGES, UpdateReport(bytes(16), "99.0.0", "failed", ""))
    assert noted == []
    sender = Sender(machine.node.replica, None, None)
    assert {member.name for member in sender._choose(call(all=True))} == {"mini", "new", "worker"}
    with refused("policy"):
        sender._choose(call(nodes=["bens"]))


async def test_the_node_is_not_stopped_without_room_for_the_copies_of_its_databases(
    machine: Updated, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.machines.update.databases.free_bytes", lambda _: 0)
    monkeypatch.setattr("node.machines.update.stage.stage", None)
    await machine.allow("mine")
    await machine.offer(machine.mini, wheel_of())
    assert not await machine.receiver._prepare(*machine.receiver._accepted)
    assert "MiB free" in read_attempt(machine.node.home).reason


PROGRAM = {
    "node/__init__.py": 'VERSION = "99.0.0"',
    "node/app.py": "",
    "node/cli/entry.py": "",
    "node/hooks/program.py": "",
}
"""The least that passes the check of a staged version."""


async def why_not_staged(machine: Updated, files: dict[str, str], **fields: Any) -> str:
    """Have an accepted version prepared, which must fail and leave nothing behind; returns the reason."""
    await machine.allow("mine")
    await machine.offer(machine.mini, wheel_of())
    attempt, package, lock = machine.receiver._accepted
    added = {f"hivemesh/packages/{name}": text.encode() for name, text in (PROGRAM | files).items()}
    assert not await machine.receiver._prepare(attempt, replace(package, files=package.files | added, **fields), lock)
    assert not machine.installation.work.exists()
    return read_attempt(machine.node.home).reason


@pytest.mark.parametrize(
    ("files", "said"),
    [
        ({"node/app.py": "import missing_module"}, "missing_module"),
        ({"node/loaded_later.py": "def"}, "does not compile"),
        ({"node/__init__.py": 'VERSION = "1.0.0"'}, "calls itself 1.0.0"),
    ],
    ids=["import", "syntax", "version"],
)
async def test_the_node_does_not_stop_for_a_version_that_does_not_import(machine: Updated, files, said) -> None:
    assert said in await why_not_staged(machine, files)


async def test_the_node_does_not_stop_for_a_version_whose_import_hangs(machine: Updated, monkeypatch) -> None:
    monkeypatch.setattr(stage, "IMPORT_S", 0)
    assert "does not import within" in await why_not_staged(machine, {})


async def test_a_version_for_a_newer_python_is_not_staged(machine: Updated) -> None:
    assert "needs Python 99.0" in await why_not_staged(machine, {}, python=(99, 0))


async def test_no_version_is_staged_on_a_full_disk(machine: Updated, monkeypatch) -> None:
    monkeypatch.setattr(stage, "free_bytes", lambda _: 0)
    assert "MiB free" in await why_not_staged(machine, {})


@pytest.mark.parametrize(
    ("missing", "reason"), [("hivemesh/__main__.py", "editable"), ("*.dist-info/RECORD", "changed")]
)
def test_a_checkout_and_an_installation_of_another_version_are_not_updated(
    machine: Updated, missing: str, reason: str
) -> None:
    machine.installation.check()
    next(machine.installation.root.parent.glob(missing)).unlink()
    with refused(reason):
        machine.installation.check()


@pytest.mark.parametrize(("function", "result"), [("getuid", -1), ("access", False)])
def test_another_users_or_a_read_only_installation_is_not_updated(machine: Updated, function: str, result: int) -> None:
    with pytest.MonkeyPatch.context() as patch, refused("read_only"):
        patch.setattr(os, function, lambda *_: result)
        machine.installation.check()


async def test_no_update_starts_after_an_installer_has_put_another_build_under_the_node(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(receiver, "BUILD", "running")
    monkeypatch.setattr(receiver, "read_build", lambda: "installed")
    await (machine := Updated(fleet)).allow("ask")
    assert await machine.offer(machine.mini, wheel_of()) == ["ready", "asked"]
    os.utime(machine.installation.about / "RECORD", (0, 0))
    with refused("changed"):
        await machine.items[0].settle(True)
    assert not machine.has_started


async def test_a_yes_starts_no_update_while_no_machine_is_linked(machine: Updated) -> None:
    await machine.allow("ask")
    await machine.offer(machine.mini, wheel_of())
    machine.node.linked.clear()
    with refused("unlinked"):
        await machine.items[0].settle(True)
    assert not machine.has_started


@pytest.mark.parametrize(
    ("name", "value", "said"), [("KEPT_MS", -60_000, "nobody answered"), ("RUNNING", "98.0.0", "version has changed")]
)
async def test_an_offer_that_is_old_or_for_another_version_is_declined(
    machine: Updated, monkeypatch: pytest.MonkeyPatch, name: str, value: object, said: str
) -> None:
    await machine.allow("ask")
    await machine.offer(machine.mini, wheel_of())
    assert await machine.receiver._keep_waiting()
    monkeypatch.setattr(receiver, name, value)
    await machine.allow("mine")
    assert not await machine.receiver._keep_waiting()
    attempt = read_attempt(machine.node.home)
    assert (attempt.state, said in attempt.reason) == ("declined", True)
