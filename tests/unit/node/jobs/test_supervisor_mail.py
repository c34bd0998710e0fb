"""Which mail to ``supervisor`` starts a job, and with whose rights."""

from __future__ import annotations

import json
import os
from types import SimpleNamespace

import pytest

from mesh.base.errors import Refused, Usage
from node.base.git.command import Git
from node.base.operations.call import Call
from node.coordination.handoffs.trees import Trees
from node.coordination.mail.message import Address, Draft, Message
from node.coordination.roles.proven_caller import SUPERVISOR, Party
from node.jobs.supervisor_mail import SupervisorMail
from tests.support.fakes.desks import Desk, Later
from tests.support.fakes.desks import desk as desk
from tests.support.fakes.trees import git


class Office:
    """A machine whose folder ``shop`` is a repository.

    Attributes:
        started: The calling agent of each job, or None for a person.
        stored: The mail that was stored.
    """

    def __init__(self, desk: Desk) -> None:
        self.desk, self.later, self.refusal = desk, Later(), None
        self.started: list[object] = []
        self.stored: list[Message] = []
        git(desk.folder, "init", "-q", "shop")
        desk.node.handler = lambda _: self._start_job
        desk.mail.on_change.append(self.stored.append)
        trees = Trees(SimpleNamespace(own_git=Git(os.environ, time_limit_s=60, trusted_home=True)))
        SupervisorMail(desk.node, self.later, desk.mail, trees).connect()

    async def _start_job(self, call: Call) -> dict[str, str]:
        if self.refusal:
            raise self.refusal
        self.started.append(call.agent)
        return {"job": "one"}

    async def send(
        self, sender: Party, to: str = SUPERVISOR, kind: str = "task.created", cwd: str = "shop", **more: object
    ) -> Message:
        text = json.dumps({"prompt": "Fix it.", "cwd": str(self.desk.folder / cwd)})
        draft = Draft(Address(to), text, kind, **more)
        return await self.desk.mail.send(sender, draft, {"call": self.desk.call(sender)})


@pytest.fixture
def office(desk: Desk) -> Office:
    return Office(desk)


async def test_the_job_starts_with_the_rights_of_its_sender(office: Office, desk: Desk):
    ana = desk.session("ana")
    await office.send(ana)
    assert office.started == [desk.call(ana).agent]


async def test_a_refused_job_leaves_no_mail(office: Office, desk: Desk):
    office.refusal = Refused("not for agents")
    with pytest.raises(Refused, match="not for agents"):
        await office.send(desk.session("ana"))
    assert office.stored == []


@pytest.mark.parametrize(
    ("draft", "said"),
    [
        ({"to": "backend"}, "goes to supervisor"),
        ({"when": "person"}, "starts at once"),
        ({"dedupe": "key"}, "starts at once"),
        ({"cwd": "."}, "git repository"),
    ],
    ids=["role", "when", "dedupe", "folder"],
)
async def test_a_task_that_cannot_start_as_it_was_asked_for_is_refused(office: Office, desk: Desk, draft, said):
    with pytest.raises(Usage, match=said):
        await office.send(desk.person, **draft)
    assert (office.started, office.stored) == ([], [])


@pytest.mark.parametrize(("to", "kind"), [("backend", "task"), (SUPERVISOR, "mail")])
async def test_other_mail_starts_no_job(office: Office, desk: Desk, to: str, kind: str):
    await office.send(desk.session("ana"), to, kind)
    assert office.started == []


async def test_only_a_task_from_this_machine_is_acknowledged_as_a_job(office: Office, desk: Desk):
    own = await office.send(desk.person)
    foreign = desk.letter(desk.mini, desk.person, kind="task.created", data='{"job": "made up"}', to=own.to)
    await desk.receive(foreign)
    await office.later.run()
    assert [desk.mail.get(one.id).result for one in (own, foreign)] == ["job one", ""]
