"""Sixteen real nodes, of which most have no link to each other: each command works at its first try between two without
one.

Needs tmux.
"""

from __future__ import annotations

import itertools
import shutil
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from mesh.base.clock import read_clock
from mesh.base.names import node_id
from mesh.overlay.peer_selection import DEGREE_MAX
from mesh.overlay.relay_routes import ASKED_S
from mesh.replica.join_credentials import decide_move
from tests.bench.bench_big_fleet import certify
from tests.features.limits.test_spend import rows, spend
from tests.process.coordination import Fleet, operate
from tests.process.nodes import Node, git, repository, until
from tests.process.terminals import new, open_terminal_network, wait_for
from tests.process.windows import open_windows
from tests.support.fakes.ports import free_port
from tests.support.fakes.transcripts import Claude

SIZE = 16
_numbers = itertools.count()


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    programs = tmp_path_factory.mktemp("bin")
    (programs / "claude").write_text("#!/bin/sh\nread line\n")
    (programs / "claude").chmod(0o755)
    goods, keys = certify(SIZE, read_clock())
    known = [(node_id(key.public), f"127.0.0.1:{free_port()}") for key in keys]
    with open_terminal_network(tmp_path_factory.mktemp("big")) as network, ExitStack() as stack:
        running = Fleet(network, stack)
        for number, key in enumerate(keys):
            node = network.node(f"m{number}")
            node.environ["PATH"] = f"{programs}:{node.environ['PATH']}"
            (node.user / ".claude/projects").mkdir(parents=True)
            node.home.mkdir(mode=0o700)
            (node.home / "config.toml").write_text(f'name = "{node.name}"\nruns = "mine"\n{node.settings}')
            own = goods.keys if number == 0 else {"node": key, "owner": goods.keys["owner"]}
            decide_move(
                node.home,
                replace(goods, keys=own, addresses=(known[number - 1], known[number - 2])),
                read_clock().wall_ms,
            )
            running.nodes.append(node.up(listen=known[number][1], wait=False))
        for node in running.nodes:
            until(
                f"{node.name} calls all live",
                lambda node=node: [peer["state"] for peer in node.peers()] == ["live"] * (SIZE - 1),
                300,
            )
        yield running


def linked(node: Node) -> set[str]:
    return {peer["name"] for peer in node.peers() if peer["link"]}


def wait_for_idle_links_to_close(fleet: Fleet) -> None:
    """A command needs a machine for ASKED_S, and a circuit that is opened at the end of that time stays as long."""
    until(
        "no machine has too many links",
        lambda: all(len(linked(node)) <= DEGREE_MAX for node in fleet.nodes),
        3 * ASKED_S,
    )


def quiet(fleet: Fleet) -> Node:
    """Choose a machine with few links."""
    return min(fleet.nodes[1:], key=lambda node: len(linked(node)))


def stranger(fleet: Fleet, there: Node, prepare: Callable[[Node], object] = lambda node: None) -> Node:
    """Find a machine that has no link to another one, also after it was prepared."""
    for node in sorted(fleet.nodes, key=lambda node: len(linked(node))):
        if node is not there and there.name not in linked(node):
            prepare(node)
            if (node.peer(there)["state"], node.peer(there)["link"]) == ("live", None):
                return node
    raise AssertionError(f"every machine has a link to {there.name}")


def shop(node: Node) -> Path:
    return repository(node, f"shop{next(_numbers)}")


def trust(node: Node, other: Node) -> None:
    node.run("config", "set", "sessions.answer_from", other.name, "--yes")


def wait_listed(node: Node, session: str) -> None:
    until(
        f"{node.name} lists the session",
        lambda: any(row["session"] == session for row in operate(node, "fleet", all=True, without_git=True)),
    )


def machines_of_job(node: Node, plan: str) -> list[str]:
    (file := node.user / "plan.toml").write_text(f'[[task]]\nname = "a"\nrun = "true"\n{plan}\n')
    job = node.ask("job", "start", "--file", str(file), "--detach", cwd=shop(node))["job"]
    node.run("wait", job, timeout_s=120)
    return [step["name"] for step in node.ask("job", "show", job)["steps"]]


def test_hold_reaches_all_machines_without_links_to_them(fleet: Fleet) -> None:
    """Comes first, because the temporary links of other commands would be counted too."""
    here = quiet(fleet)
    try:
        here.run("fleet", "hold")
        until(
            "all are held",
            lambda: [one["state"] for one in operate(here, "fleet.holds")["machines"]] == ["held"] * SIZE,
        )
        assert len(linked(here)) <= DEGREE_MAX
    finally:
        here.run("fleet", "release")
    until("all are free", lambda: [one["state"] for one in operate(here, "fleet.holds")["machines"]] == ["free"] * SIZE)


def test_promote(fleet: Fleet) -> None:
    assert (
        "admin"
        in fleet.nodes[0].ask("machine", "key", "promote", stranger(fleet, fleet.nodes[0]).name, "--yes")["roles"]
    )


def test_a_step_goes_to_the_machine_that_it_names(fleet: Fleet) -> None:
    there = quiet(fleet)
    assert machines_of_job(stranger(fleet, there), f'on = "{there.name}"') == [there.name]


def test_spend_and_the_turns_of_a_session(fleet: Fleet) -> None:
    there = quiet(fleet)
    spend(there, "paid", "shop", 2)
    until(
        "a neighbour has the entries",
        lambda: (
            rows(next(one for one in fleet.nodes if one.name in linked(there)), by="model") == {"claude-haiku-4-5": 2}
        ),
    )
    here = stranger(fleet, there, lambda node: wait_listed(node, "paid"))
    assert until("the sums are there", lambda: rows(here, by="model")) == {"claude-haiku-4-5": 2}
    assert operate(stranger(fleet, there, lambda node: wait_listed(node, "paid")), "session.turns", session="paid")


def test_query_ask(fleet: Fleet) -> None:
    top = shop(there := quiet(fleet))
    (top / "README.md").write_text("# Shop\n\n## Refunds\n\nRefunds are paid within nine days.\n")
    git(there, top, "add", "-A")
    git(there, top, "commit", "-qm", "two")
    there.run("share", "index", "build", "--project", "refunds", cwd=top)
    assert (
        "nine days"
        in stranger(fleet, there)
        .run("share", "index", "ask", "refunds", "when are refunds paid", "--machine", there.name)
        .out
    )


def test_an_answer_in_the_inbox(fleet: Fleet) -> None:
    there = quiet(fleet)
    sender = next(node for node in fleet.nodes if node.name in linked(there))
    there.run("config", "set", "runs", "ask")
    task = sender.ask("run", there.name, "--no-tree", "--detach", "--", "true")["task"]
    [item] = until("it waits", lambda: operate(there, "inbox"))
    stranger(fleet, there, lambda node: until("it is shown", lambda: operate(node, "inbox"))).run("deny", item["id"])
    until("it is refused", lambda: sender.ask("task", "show", task)["state"] == "refused")
    there.run("config", "set", "runs", "mine", "--yes")


def test_mail_and_say(fleet: Fleet) -> None:
    there = quiet(fleet)
    session = fleet.session(there, shop(there), role="impl")
    assert "cannot be reached" not in "".join(
        stranger(fleet, there).run("mail", "send", f"impl@{session.folder.name}", "hello")[1:]
    )
    until("it has arrived", lambda: "hello" in session.run("mail").out)
    stranger(fleet, there, partial(trust, there)).run("say", session.id, "go on")
    session.kill()


def test_screen_type_and_attach(fleet: Fleet) -> None:
    terminal = new(there := quiet(fleet), "--agent", "shell")
    stranger(fleet, there, partial(trust, there)).run("terminal", "type", terminal, "echo $((40+2))", "--enter")
    wait_for(there, terminal, "42")
    assert "42" in stranger(fleet, there, partial(trust, there)).run("terminal", "screen", terminal).out
    with open_windows() as windows:
        windows.attach(stranger(fleet, there, partial(trust, there)), terminal).wait("42")


def test_move(fleet: Fleet) -> None:
    here = quiet(fleet)
    written = Claude("0e5f7a52-8d0b-4f0e-9a55-3c1d6b7e2a10", str(shop(here)), at_ms=read_clock().wall_ms - 60_000)
    written.prompt()
    written.reply()
    written.write(here.user / ".claude")
    wait_listed(here, written.session)
    there = stranger(fleet, here, lambda node: trust(node, here))
    assert operate(here, "session.move", session=written.session, node=there.name)["name"] == there.name


def test_skills(fleet: Fleet) -> None:
    there = quiet(fleet)
    (skill := there.user / ".claude/skills/tidy").mkdir(parents=True)
    (skill / "SKILL.md").write_text("---\nname: tidy\ndescription: Tidy up.\n---\nTidy up.\n")
    assert "Tidy up." in stranger(fleet, there).run("lesson", "skills", "show", "tidy", "--from", there.name).out


def test_role_list_has_a_role_without_a_session(fleet: Fleet) -> None:
    there = quiet(fleet)
    there.run("mail", "role", "bind", "waiter", "--cwd", str(shop(there)))
    assert (there.name, "waiter") in [
        (row["name"], row["role"]) for row in stranger(fleet, there).ask("mail", "role", "list")
    ]


def test_every_machine_hears_all_others_while_links_come_and_go(fleet: Fleet) -> None:
    for node in fleet.nodes:
        assert "no answer" not in node.run("mail", "role", "list").err
    wait_for_idle_links_to_close(fleet)


def test_any_machine_is_one_without_a_link_if_no_other_takes_tasks(fleet: Fleet) -> None:
    there = quiet(fleet)
    for node in fleet.nodes:
        if node is not there:
            node.run("config", "set", "runs", "off")
    assert stranger(fleet, there).lines("run", "any", "--no-tree", "--", "true")[-1]["name"] == there.name
    assert machines_of_job(stranger(fleet, there), "") == [there.name]


def test_claims_and_the_keeper(fleet: Fleet) -> None:
    top = shop(there := quiet(fleet))
    there.run("claim", "add", "docs", cwd=top)
    here = stranger(fleet, there)
    assert [row["name"] for row in operate(here, "claim.list")["claims"]] == [there.name]
    assert there.ask("claim", "add", "db", "--mode", "exclusive", cwd=top)["token"]
    assert (
        there.name
        in here.fault(
            "claim", "add", "db", "--mode", "exclusive", cwd=shutil.copytree(top, here.user / "clone"), code=5
        )["message"]
    )
