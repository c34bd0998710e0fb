"""Two machines that act together reach no effect that neither may cause alone, but for a sandboxed command without
secrets.

One asks, and the other gives each answer that it can. Each test ends with a permitted answer, so that it cannot pass
because nothing arrived. The actions come from ``declared.py``.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

import pytest

from mesh.base.errors import MeshError
from tests.features.fleet import open_network
from tests.process.nodes import Node, git, repository, until
from tests.process.preloaded import Forked
from tests.process.terminals import ask
from tests.process.web.rights import declared
from tests.process.web.rights.table import PAIRS, REQUESTS, Request
from tests.support.fakes.agents import needs, open_agents
from tests.support.fakes.checkouts import write

pytestmark = [needs("tmux", "claude"), pytest.mark.skipif(not shutil.which("bwrap"), reason="needs bubblewrap")]
PLAIN = Request(("run", "laptop", "--", "true"))


@dataclass
class Fleet:
    """``laptop`` has given no right, and the others have joined by script."""

    laptop: Node
    others: dict[str, Node]

    @contextmanager
    def settings(self, values: dict[str, str]) -> Iterator[None]:
        for key, value in values.items():
            self.laptop.run("config", "set", key, value)
        try:
            yield
        finally:
            for key in (*values, "answer_from", "approvers", "policy"):
                self.laptop.run("config", "unset", key)

    @contextmanager
    def waiting(self, name: str, request: Request) -> Iterator[Any]:
        """Let a machine ask, and yield the item once every machine has it."""
        asker = self.others[name]
        process = Forked(["--home", str(asker.home), *request.words], asker.environ, asker.user / "shop")
        asker.network.begun.append(process)
        [item] = until("it asks", lambda: self.tasks(self.laptop))
        try:
            yield item
        finally:
            self.laptop.run("deny", item["id"], code=None)
            process.kill()
            process.communicate()
            until("it is over", lambda: not any(map(self.tasks, (self.laptop, *self.others.values()))))

    def tasks(self, node: Node) -> list[Any]:
        return [item for item in ask(node, "inbox") if item["kind"] == "task"]

    def allow(self, name: str, item: Any, *options: str) -> Any:
        node = self.others[name]
        until("it is listed", lambda: self.tasks(node))
        return node.run("allow", item["id"], "--yes", *options, code=None)

    def is_waiting(self, item: Any) -> bool:
        return [one["id"] for one in self.tasks(self.laptop)] == [item["id"]]


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_network(tmp_path_factory.mktemp("pairs")) as network:
        laptop = network.node("laptop")
        with open_agents(laptop) as agents:
            laptop.environ |= agents.environ
            shop = repository(laptop)
            laptop.up()
            write(laptop.home, {"carry/shop/carried.txt": "secret"})
            others = {}
            for kind, options in (("ci", ("--ephemeral", "1h")), ("vm", ())):
                link = laptop.invite("--uses", "2", *options)["link"]
                for name in (f"{kind}1", f"{kind}2"):
                    node = others[name] = network.node(name).up()
                    git(node, node.user, "clone", "-q", str(shop))
                    node.ask("join", link)
                    until("they are linked", lambda node=node: laptop.sees(node) and node.sees(laptop))
            yield Fleet(laptop, others)


def test_every_action_is_declared():
    problems = declared.undeclared()
    assert not problems, declared.HOW + "\n".join(problems)


@pytest.mark.parametrize(("asker", "helper", "name"), [(*PAIRS[0], "as-me"), *((*PAIRS[1], name) for name in REQUESTS)])
def test_a_helper_approves_nothing_that_it_could_not_start(fleet: Fleet, asker: str, helper: str, name: str):
    """A temporary helper may not even approve a plain command, so one request is enough for it."""
    request_ = REQUESTS[name]
    with fleet.settings(request_.settings), fleet.waiting(asker, request_) as item:
        before = (fleet.laptop.home / "config.toml").read_text()
        refused = fleet.allow(helper, item)
        fleet.allow(helper, item, "--always")
        fleet.allow(asker, item)
        assert fleet.is_waiting(item)
        assert (fleet.laptop.home / "config.toml").read_text() == before
        assert (refused.code, "answer on laptop;" in refused.err) == (5, True), refused.err

        fleet.laptop.run("machine", "trust", helper, "--approvals", "yes")
        assert fleet.allow(helper, item).code == 0


def test_a_lasting_machine_approves_a_sandboxed_command_once_and_a_temporary_one_does_not(fleet: Fleet):
    with fleet.waiting("vm1", PLAIN) as item:
        assert fleet.allow("ci2", item).code == 5
        assert fleet.others["ci2"].run("deny", item["id"], code=None).code == 5
        assert fleet.allow("vm2", item, "--always").code == 5
        assert fleet.is_waiting(item)
        assert fleet.allow("vm2", item).code == 0


def test_a_list_that_hivemesh_filled_names_nobody(fleet: Fleet):
    with fleet.settings({}):
        fleet.laptop.run("machine", "trust", "vm1", "--approvals", "no")
        with fleet.waiting("ci1", REQUESTS["as-me"]) as item:
            assert [fleet.allow(name, item).code for name in ("ci2", "vm2")] == [5, 5]
            fleet.laptop.run("config", "add", "answer_from", "vm2")
            assert fleet.allow("vm2", item).code == 0


def test_the_list_of_an_older_version_names_nobody(fleet: Fleet):
    with fleet.settings({"answer_from": "vm2"}):
        fleet.laptop.end()
        (fleet.laptop.home / "gate/filled.json").unlink(missing_ok=True)
        fleet.laptop.up()
        until("all are linked", lambda: fleet.laptop.sees(*fleet.others.values()))
        with fleet.waiting("vm1", REQUESTS["as-me"]) as item:
            assert fleet.allow("vm2", item).code == 5


def test_who_has_a_shell_approves_everything(fleet: Fleet):
    with fleet.settings({"terminals.allow": "mine"}), fleet.waiting("ci1", REQUESTS["as-me"]) as item:
        refused = fleet.allow("ci2", item)
        assert "answer on laptop, vm1, vm2;" in refused.err
        assert fleet.allow("vm2", item).code == 0


@pytest.mark.parametrize(("asker", "helper"), PAIRS)
def test_a_helper_neither_admits_a_job_nor_pushes_it(fleet: Fleet, asker: str, helper: str):
    laptop, giver, other = fleet.laptop, fleet.others[asker], fleet.others[helper]
    plan = giver.user / "plan.toml"
    plan.write_text('[[task]]\nname = "copy"\nrun = "touch new.txt"\n')
    job = giver.ask("job", "start", "--file", str(plan), "--on", "laptop", "--detach", cwd=giver.user / "shop")["job"]
    [item] = until("it asks", lambda: [item for item in ask(other, "inbox") if job[:12] in item["what"]])
    assert other.run("allow", item["id"], "--yes", code=None).code == 5
    assert other.fault("job", "pr", "open", job, code=5)["reason"] == "not_named"
    assert (other.run("job", "cancel", job, "--yes", code=None).code == 5) == helper.startswith("ci")
    giver.run("job", "cancel", job, "--yes", code=None)
    until("it has ended", lambda: ask(laptop, "job.show", job=job)["state"] == "cancelled")


FAILING = '[[task]]\nname = "check"\nrun = "false"\nretries = 0\n'
WORDS = "copy carried.txt"
GUARDED_CALLS = [
    *(
        ("job.order", {"verb": verb})
        for verb, effect in declared.JOB_ORDERS.items()
        if isinstance(effect, declared.Guarded)
    ),
    *(
        (operation, {})
        for operation, effect in declared.JOB_OPERATIONS.items()
        if effect in (declared.PUSHES, declared.CHANGES_FILES)
    ),
]


def stopped_job(fleet: Fleet, starter: Node, *options: str) -> tuple[str, Any]:
    """Start a job on ``laptop`` whose step fails, and return it with the item that asks what to do."""
    laptop, plan = fleet.laptop, starter.user / "failing.toml"
    plan.write_text(FAILING)
    job = starter.ask("job", "start", "--file", str(plan), "--detach", *options, cwd=starter.user / "shop")["job"]

    def look() -> list[Any]:
        items = [item for item in ask(laptop, "inbox") if job[:12] in item["what"]]
        for gate in (item for item in items if item["kind"] == "gate"):
            laptop.run("allow", gate["id"], "--yes")
        return [item for item in items if item["kind"] == "problem"]

    [item] = until("its step has failed", look)
    for other in fleet.others.values():
        until("it is listed", lambda other=other: item["id"] in [one["id"] for one in ask(other, "inbox")])
    return job, item


def refusal_of(node: Node, operation: str, **args: object) -> str | None:
    try:
        ask(node, operation, **args)
    except MeshError as error:
        return error.reason
    return None


@pytest.mark.parametrize("giver", [None, "vm1"])
def test_no_order_or_answer_directs_a_job_without_the_right_to_start_its_agents(fleet: Fleet, giver: str | None):
    laptop, member = fleet.laptop, fleet.others["vm1"]
    job, item = stopped_job(fleet, member, "--on", "laptop") if giver else stopped_job(fleet, laptop)
    before = ask(laptop, "job.show", job=job)["steps"]
    for name, node in fleet.others.items():
        for operation, args in GUARDED_CALLS:
            if name != giver or operation == "job.order" or declared.JOB_OPERATIONS[operation] == declared.PUSHES:
                assert refusal_of(node, operation, job=job, text=WORDS, **args) == "not_named", (name, operation, args)
        for answer in (*item["options"][:-1], f"retry: {WORDS}", WORDS):
            assert node.fault("inbox", "answer", item["id"], answer, code=5)["reason"] == "not_named", (name, answer)
    assert ask(laptop, "job.show", job=job)["steps"] == before

    assert "words were left out" in member.run("job", "pause", job, "--reason", WORDS).err
    with fleet.settings({"runs": "mine"}):
        member.run("job", "resume", job)
    member.run("job", "cancel", job, "--yes", "--reason", WORDS)
    ended = ask(laptop, "job.show", job=job)
    assert (ended["state"], WORDS in str(ended)) == ("cancelled", False)


def test_a_member_cancels_a_step_without_words_and_a_named_one_says_more(fleet: Fleet):
    laptop, member = fleet.laptop, fleet.others["vm1"]
    job, item = stopped_job(fleet, laptop)
    denied = member.run("deny", item["id"], "--reason", WORDS)
    assert "words were left out" in denied.out + denied.err
    [step] = ask(laptop, "job.show", job=job)["steps"]
    assert (step["state"], WORDS in str(step)) == ("cancelled", False)

    job, item = stopped_job(fleet, laptop)
    with fleet.settings({}):
        laptop.run("machine", "trust", "vm1", "--approvals", "yes")
        member.run("inbox", "answer", item["id"], f"cancel: {WORDS}")
    assert WORDS in str(ask(laptop, "job.show", job=job)["steps"])
