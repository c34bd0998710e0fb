"""Machines that join by script: what an invite says and gives, and how they come and go."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from mesh.base.clock import Now
from mesh.link.handshake import discovery_tag
from mesh.records import kinds
from node.base.storage.checksummed import store_object
from tests.fakes.screens import Terminal
from tests.features.fleet import open_network
from tests.features.machines.test_introductions import follow, only_item, rights
from tests.process.nodes import Network, Node, until
from tests.process.prompts import Session
from tests.process.terminals import ask, needs_tmux, row_of, wait_for

ASKS = ["ask", "ask", "ask", "no", "no"]
MINE = "Whose machine is it?", "\n"


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Network]:
    with open_network(tmp_path) as network:
        yield network


@pytest.fixture
def paired(network: Network) -> list[Node]:
    """Two machines with the rights that pairing gives."""
    nodes = network.mesh("laptop", "mini", options=())
    for node, other in (nodes, nodes[::-1]):
        node.run("machine", "trust", other.name, "--runs", "mine", "--terminals", "mine", "--sessions", "yes")
    until("the laptop may answer for mini", lambda: ask(nodes[0], "trust.gaps")["answers_for"])
    return nodes


def join(admin: Node, name: str, link: str, *options: str) -> Node:
    new = admin.network.node(f"{name}{len(admin.network.nodes)}")
    new.name = name
    new.up().run("join", link, *options)
    until("they are linked", lambda: admin.sees(new) and new.sees(admin))
    return new


def typed(node: Node, words: list[str], *dialog: tuple[str, str], code: int = 0) -> str:
    with Terminal(node.words(*words), node.environ) as screen:
        for question, line in dialog:
            screen.until(question)
            screen.say(line)
        assert screen.end() == code, screen.text
        return screen.text


def link_in(text: str) -> str:
    return next(word for word in text.split() if word.startswith("hmi_"))


def test_an_invite_for_many_makes_workers_wherever_it_is_started(paired: list[Node]) -> None:
    laptop, _ = paired
    said = typed(laptop, ["invite", "--ephemeral", "1h", "--uses", "50"], MINE, ("[W/m]", "\n"))
    assert "receive their files" in said
    runner = join(laptop, "runner", link_in(said))
    assert runner.run("run", "laptop", "--as-me", "--no-tree", "--", "true", code=None).code != 0
    assert rights(laptop, runner) == ["no"] * 5
    assert "as member" in typed(laptop, ["invite", "--uses", "2"], MINE, ("[W/m]", "x\n"), ("Please type", "m\n"))
    assert laptop.ask("invite", "--uses", "2", "--yes")["roles"] == ["worker"]

    ran = laptop.run("invite", "--uses", "2", "--trust", "--json")
    assert "run tasks, open terminals as you, approve tasks. On mini it may open" in ran.err
    assert "terminals as you, which gives full access, as with ssh." in ran.err
    assert json.loads(ran.out)["roles"] == ["member", "relay", "worker"]
    laptop.run("invite", "--trust", "--for", "ben", code=2)
    assert not laptop.ask("inbox")


def test_invite_first_asks_whose_machine_it_is(network: Network) -> None:
    laptop = network.node("laptop").up()
    assert "a machine of bea," in typed(laptop, ["invite"], (MINE[0], "n\n"), ("The person's name:", "\nbea\n"))
    typed(laptop, ["invite"], (MINE[0], "\x04"), code=5)
    for flags in (("--for", "ci"), ("--role", "worker"), ("--trust",)):
        assert "?" not in typed(laptop, ["invite", *flags])


def test_one_item_names_the_undecided_machines_and_a_no_revokes_their_invite(paired: list[Node]) -> None:
    laptop, mini = paired
    link = laptop.ask("invite", "--role", "member", "--uses", "5", "--ephemeral", "1h")["link"]
    runners = [join(laptop, name, link) for name in ("one", "two")]
    until("mini knows them", lambda: mini.sees(*runners))
    assert [rights(host, runner) for host in paired for runner in runners] == [ASKS] * 4
    laptop.end()
    item = only_item(laptop.up(), ", two~")

    laptop.run("deny", item["id"])
    assert [rights(laptop, runner) for runner in runners] == [ASKS] * 2
    assert laptop.ask("invite", "list") == laptop.ask("inbox") == []


def test_an_admins_yes_starts_the_waiting_run_and_reaches_workers(paired: list[Node], monkeypatch) -> None:
    monkeypatch.setattr("node.machines.membership.scripted_joins.QUIET_S", 0.1)
    laptop, mini = paired
    worker = join(laptop, "w1", laptop.ask("invite", "--role", "worker")["link"])
    worker.run("config", "set", "runs", "mine")
    link = laptop.ask("invite", "--role", "member", "--uses", "5")["link"]
    one = join(laptop, "one", link)
    until("it knows all", lambda: one.sees(mini, worker))
    assert [rights(worker, guest)[0] for guest in (laptop, mini, one)] == ["yes", "yes", "ask"]
    item = only_item(laptop, "Trust one~")
    task = one.ask("run", "w1", "--detach", "--no-tree", "--", "true")["task"]
    until("it names the cure", lambda: "--must-ask no" in (ask(one, "task", task=task)["detail"] or ""))

    laptop.run("allow", item["id"])
    one.run("wait", task)
    until("mini follows", lambda: rights(mini, one)[:4] == ["yes", "yes", "ask", "no"] and not mini.ask("inbox"))
    assert rights(laptop, join(laptop, "two", link)) == ASKS, "the yes was not for the link"


def test_whole_conversations_need_a_yes(network: Network) -> None:
    laptop = network.node("laptop").up()
    new = join(laptop, "new", laptop.ask("invite")["link"])
    session = Session(laptop, laptop.user)
    session.hook("UserPromptSubmit", prompt="Count the wombats").communicate()
    until("it is listed", lambda: new.ask("fleet"))
    export = "session", "export", session.id
    follow(laptop, new.run(*export, code=5).err)
    assert "nothing was said" in new.run(*export, code=2).err, "it is served what there is"
    laptop.run("machine", "trust", "new", "--must-ask", "yes")
    new.run(*export, code=5)


def test_a_machine_that_was_undecided_at_the_update_must_ask(network: Network) -> None:
    laptop = network.node("laptop").up()
    mini, nas = (join(laptop, name, laptop.ask("invite")["link"]) for name in ("mini", "nas"))
    laptop.run("machine", "trust", "nas", "--sessions", "yes")
    for node in (laptop, mini):
        node.end()
        store_object(str(node.home / "gate/decided.json"), {"machines": []})  # As version 0.9.0 left it.
        node.up("--runs", "mine")
    assert [rights(laptop, guest)[0] for guest in (mini, nas)] == ["ask", "yes"]
    assert rights(mini, laptop)[0] == "yes", "it chose that fleet"
    laptop.run("allow", only_item(laptop, "Trust mini~")["id"])
    assert rights(laptop, mini)[0] == "yes"


def test_damage_to_the_answers_trusts_nobody(network: Network) -> None:
    laptop = network.node("laptop").up()
    mini = join(laptop, "mini", laptop.ask("invite")["link"])
    ask(mini, "trust.change", machine="laptop", untrusted=True)
    assert rights(mini, laptop) == ASKS
    mini.end()
    (mini.home / "gate/decided.json").write_text("damaged")
    for _ in range(2):
        assert rights(mini.up("--runs", "mine"), laptop) == ASKS
        assert "which machines you have trusted" in " ".join(mini.ask("status")["warnings"])
        mini.end()


def test_a_managed_machine_gives_all_rights_to_admins_and_none_to_others(paired: list[Node]) -> None:
    laptop, mini = paired
    link = laptop.invite("--uses", "2")["link"]
    one, two = (join(laptop, name, link, "--managed") for name in ("one", "two"))
    until("it knows all", lambda: one.sees(two, mini))
    assert rights(one, laptop) == ["yes"] * 5
    assert rights(one, two) == rights(one, mini) == ASKS
    assert laptop.run("run", "one", "--as-me", "--no-tree", "--", "echo", "hi").out == "hi\n"
    laptop.run("lesson", "add", "Count the wombats first")
    until("it is in use", lambda: [row["in_use"] for row in one.ask("lesson", "list")] == [True])

    laptop.run("machine", "key", "promote", "mini", "--yes")
    until("a later admin has them too", lambda: rights(one, mini) == ["yes"] * 5)
    one.run("machine", "trust", "mini", "--must-ask", "yes")
    assert rights(one, mini) == ASKS
    assert one.fault("join", link, "--managed", code=5)["reason"] == "member"
    guest = laptop.network.node("guest").up()
    guest.run("join", laptop.ask("invite", "--for", "ben")["link"], "--managed", code=2)
    assert guest.peers() == []


def test_only_admins_and_named_machines_approve_on_a_managed_worker(network: Network) -> None:
    laptop, mini, nas = network.mesh("laptop", "mini", "nas")
    worker = join(laptop, "w1", laptop.ask("invite", "--role", "worker")["link"], "--managed")
    until("it knows all", lambda: worker.sees(mini, nas))
    worker.run("machine", "trust", "mini", "--approvals", "no")  # This fills answer_from with the others.
    assert [rights(worker, other)[4] for other in (laptop, mini, nas)] == ["yes", "no", "no"]

    mini.run("run", "w1", "--detach", "--no-tree", "--", "true")
    item = only_item(nas, "true")
    assert "--approvals yes" in nas.run("allow", item["id"], code=5).err
    worker.run("machine", "trust", "nas", "--approvals", "yes")
    nas.run("allow", item["id"])


@needs_tmux
def test_the_opener_reaches_its_terminals_on_a_mere_worker(network: Network, tmp_path: Path) -> None:
    laptop = network.node("laptop").up()
    worker = join(laptop, "w1", laptop.ask("invite", "--role", "worker")["link"], "--managed")
    new = "terminal", "new", "w1", "--agent", "shell"
    named, unnamed = (laptop.ask(*new, *name, cwd=tmp_path)["terminal"] for name in (("--name", "tw2"), ()))
    assert {row["terminal"] for row in laptop.ask("terminal", "list")} == {named, unnamed}
    assert not any(action["refused"] for action in row_of(laptop, named)["actions"])
    assert ask(laptop, "open", terminal="tw2")["enter"] == named
    with Terminal(laptop.words("terminal", "attach", named[:8]), laptop.environ | {"TERM": "xterm"}) as screen:
        laptop.run("terminal", "type", "w1:tw2", "echo $((6 * 7))up", "--enter")
        screen.until("42up")
    wait_for(worker, named, "42up")

    laptop.run("terminal", "rename", "tw2", "build")
    laptop.run("terminal", "remove", "build", unnamed[:8])
    assert laptop.ask("terminal", "list", "--all") == worker.ask("terminal", "list", "--all") == []


def test_a_removal_names_the_open_invite_and_how_to_get_the_root_key(network: Network) -> None:
    laptop = network.node("laptop").up()
    invite = laptop.invite("--uses", "5")
    for name in ("w1", "w2", "w3"):
        join(laptop, name, invite["link"])
    revoke = f"invite revoke {invite['id'][:12]}"
    assert laptop.run("machine", "remove", "w2", "w3", "--yes").err.count(revoke) == 1

    laptop.run(*revoke.split())
    laptop.run("machine", "key", "promote", "w1", "--yes")
    steps = laptop.run("machine", "remove", "w1", "--yes").err
    assert "invite revoke" not in steps
    assert "machine key root export" in steps


def test_a_replacement_is_not_sent_to_the_inbox_of_the_machine_that_it_replaces(network: Network) -> None:
    mini, lost = network.mesh("mini", "laptop")
    lost.end()
    new = join(mini, "laptop", mini.ask("invite")["link"])
    assert ask(new, "pair.introduce") == []


def test_a_join_keeps_trying_until_its_inviter_is_back(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.machines.membership.invites.JOIN_TIMEOUT_S", 3.0)
    laptop, vm = (network.node(name).up() for name in ("laptop", "vm"))
    invite = laptop.ask("invite")
    laptop.end()
    vm.run("join", invite["link"], code=4)
    joining = vm.begin("join", invite["link"], "--keep-trying", "5m")
    assert any(b"trying again" in line for line in joining.stderr)
    laptop.up(listen=invite["addresses"][0])
    vm.finish(joining)
    until("they are linked", lambda: laptop.sees(vm))


def test_a_ci_machine_of_its_own_person_runs_by_a_line_and_has_no_other_right(network: Network) -> None:
    laptop = network.node("laptop").up()
    laptop.run("machine", "trust", "--runs", "mine", "--terminals", "mine")
    runner = join(laptop, "runner", laptop.ask("invite", "--for", "ci")["link"])
    run = "run", "laptop", "--yes", "--no-tree"
    assert runner.run(*run, "--", "true", code=None).code == 125
    laptop.run("config", "add", "policy", "allow owner=ci")
    assert rights(laptop, runner) == ["yes", "no", "no", "no", "no"]
    assert runner.run(*run, "--as-me", "--", "true", code=None).code == 125


def test_all_names_what_it_leaves_out_and_namesakes_have_labels(network: Network) -> None:
    laptop = network.node("laptop").up()
    link = laptop.ask("invite", "--role", "worker", "--uses", "3")["link"]
    first, second = (join(laptop, "ubuntu", link, "--managed") for _ in range(2))
    job = join(laptop, "job", laptop.ask("invite", "--role", "worker", "--ephemeral", "1h")["link"], "--managed")
    labels = [f"ubuntu~{node.id[:4]}" for node in (first, second)]
    run = "run", "any", "--all", "--no-tree"

    def stop(node: Node) -> None:
        gone = node.id
        node.end()
        until("it is missed", lambda: any(row["node"] == gone and row["state"] != "live" for row in laptop.peers()))

    ids = [job.id, second.id]
    stop(job)
    ran = laptop.run(*run, "--", "echo", "hi")
    assert sorted(ran.out.splitlines()) == sorted(f"{label} | hi" for label in labels)
    assert "not on job: " in ran.err
    assert all(label in laptop.run(*run, "--split", "--parts", "4", "--", "true").err for label in labels)
    parts = json.loads(laptop.run(*run, "--json", "--", "true").out.splitlines()[-1])["parts"]
    assert [part["name"] for part in parts] == ["ubuntu"] * 2
    stop(second)
    assert f"missing: {labels[1]}" in laptop.run(*run, "--", "true", code=125).err

    laptop.run("machine", "remove", "job", "nobody", "--yes", code=2)
    removed = laptop.ask("machine", "remove", "job", labels[1], "--yes")
    assert [row["node"] for row in removed] == ids
    assert "expelled" not in typed(laptop, ["machine", "list"])
    assert typed(laptop, ["machine", "list", "--state", "expelled"]).count("expelled") == 2
    assert len(laptop.peers()) == 3
    stop(first)
    laptop.run(*run, "--", "true", code=125)


def test_a_typed_removal_asks_about_each_machine_without_a_default(paired: list[Node]) -> None:
    laptop, mini = paired
    laptop.run("machine", "key", "promote", "mini", "--yes")
    until("mini is an admin", lambda: "admin" in ask(mini, "mesh.show")["members"][0]["roles"])
    link = laptop.ask("invite", "--role", "worker", "--uses", "3")["link"]
    nas, thief, left = (join(laptop, name, link) for name in ("nas", "thief", "left"))
    until("mini sees them", lambda: mini.sees(nas, thief, left))
    left.run("machine", "leave", "--yes")
    until("an ended one does not count", lambda: len(ask(mini, "expel.plan", node="laptop")["issued"]) == 2)
    laptop.end()

    words = ["machine", "remove", "laptop"]
    assert "--keep none" in mini.fault(*words, "--yes", code=5)["hint"]
    assert "nothing was removed" in typed(mini, words, ("to keep? [y/n]", "\n"), ("Please type", "\x04"), code=5)
    order = [row["name"] for row in ask(mini, "expel.plan", node="laptop")["issued"]]
    dialog = [(f"let {name} in at 2", "y\n" if name == "nas" else "n\n") for name in order]
    assert "it is linked now" in typed(mini, words, *dialog, ("permanently?", "y\n"))
    assert [row["name"] for row in ask(mini, "peers", members=True)] == ["nas"]


def test_ended_memberships_push_no_member_out_of_the_quota(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(kinds.KINDS, kinds.CERTIFICATE, replace(kinds.KINDS[kinds.CERTIFICATE], quota=4))
    monkeypatch.setattr("node.machines.membership.members.RENEW_LOOK_S", 0.05)
    laptop, mini = network.mesh("laptop", "mini")
    link = laptop.ask("invite", "--role", "worker", "--uses", "6")["link"]
    job = network.node("job").up()
    for _ in range(6):
        job.run("join", link)
        until("it is linked", lambda: len([row for row in laptop.peers() if row["link"]]) == 2)
        job.run("machine", "leave", "--yes")
        until("it has left", lambda: job.run("status", code=None).code == 0)
    laptop.end()
    laptop.up()
    assert [row["node"] for row in ask(laptop, "peers", members=True)] == [mini.id]


def test_the_first_hour_of_1970_has_a_tag() -> None:
    assert discovery_tag(bytes(32), Now(-1, 0)) == discovery_tag(bytes(32), Now(0, 0))


def test_a_person_is_asked_about_shared_memory_once_and_a_pipe_never(paired: list[Node]) -> None:
    laptop, _ = paired
    words = ["lesson", "memory", "--project", "shop"]
    assert "?" not in laptop.run(*words).err
    typed(laptop, words, ("[y/N]", "n\n"))
    assert "[y/N]" not in typed(laptop, words)
