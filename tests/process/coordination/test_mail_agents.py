"""The promises about mail that need real agents at both ends: Claude Code on one machine, Codex on another."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from node.hooks.protocol import MAIL_SENTENCE
from tests.fakes.agents import Terminal, needs
from tests.process.coordination import Fleet, machines, open_fleet, operate
from tests.process.nodes import Node, repository, until

pytestmark = needs("claude", "codex", "tmux")
READ = "MCP read_inbox {}\n"


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("mail"), *machines(2), real=True) as opened:
        yield opened


def start(fleet: Fleet, node: Node, agent: str, role: str, at_mail: str = READ) -> tuple[Terminal, str]:
    """Start an idle session with a role, and return its terminal and id."""
    folder = repository(node, role)
    node.run("mail", "role", "bind", role, "--cwd", str(folder))
    fleet.agents[node.name].models.scripts[MAIL_SENTENCE] = at_mail + "SAY mail is read"
    terminal = fleet.agents[node.name].terminal(agent, folder)
    terminal.prompt("SAY ready")
    terminal.wait_said("ready")
    for other in fleet.nodes:
        (row,) = until(
            f"{other.name} knows {role}",
            lambda other=other: [
                row for row in operate(other, "fleet", project=role, status="your_turn") if row.get("role") == role
            ],
        )
    return terminal, row["session"]


def sent(node: Node, text: str) -> list[dict[str, Any]]:
    return [row for row in operate(node, "mail.sent")["messages"] if row["text"] == text]


def has_heard(fleet: Fleet, node: Node, text: str) -> bool:
    return any(text in json.dumps(body) for _, _, body in list(fleet.agents[node.name].models.seen))


@pytest.mark.parametrize("agent", ["claude", "codex"])
def test_a_forged_sender_is_ignored(fleet, agent):
    laptop = fleet.nodes[0]
    terminal, session = start(fleet, laptop, agent, f"forger-{agent}")
    forged = {"to": "nobody", "text": f"by {agent}", "from": {"role": "person", "session": "another"}}
    terminal.prompt(f"MCP publish {json.dumps(forged)}", "SAY published")
    terminal.wait_said("published")
    (row,) = sent(laptop, f"by {agent}")
    assert (row["from"]["session"], row["from"]["role"], row["from"]["agent"]) == (session, f"forger-{agent}", agent)
    terminal.close()


def test_two_agents_that_answer_each_other_for_ever_are_held_after_20(fleet):
    laptop, mini = fleet.nodes[:2]
    answer = 'MCP publish {"to": "%s", "text": "thank you"}\n'
    terminals = [
        start(fleet, node, agent, role, READ + answer % to)[0]
        for node, agent, role, to in ((laptop, "claude", "ping", "pong@pong"), (mini, "codex", "pong", "ping@ping"))
    ]
    terminals[0].prompt((answer % "pong@pong").strip(), "SAY begun")
    until(
        "the exchange is held", lambda: any(row["held"] for node in fleet.nodes for row in sent(node, "thank you")), 600
    )
    assert sum(not row["held"] for node in fleet.nodes for row in sent(node, "thank you")) == 20
    for node in fleet.nodes:
        (item,) = until(
            "the inbox tells of it",
            lambda node=node: [row for row in operate(node, "inbox") if "exchanged 20 messages" in row["what"]],
        )
    for terminal in terminals:
        terminal.close()
    laptop.run("deny", item["id"])


def test_mail_for_a_machine_that_is_off_waits_or_expires(fleet):
    laptop, mini = fleet.nodes[:2]
    reader, sender = start(fleet, mini, "codex", "sleeper")[0], start(fleet, laptop, "claude", "caller-of-sleeper")[0]
    mini.kill()
    until("the link is gone", lambda: not laptop.sees(mini))
    kept = laptop.ask("mail", "send", "sleeper", "when you are back")
    assert (kept["state"], kept["reason"]) == ("waiting", "mini cannot be reached; it gets the message when it is back")
    sender.prompt(
        f"DO {' '.join(laptop.words('mail', 'send', 'sleeper@sleeper', 'now-or-never', '--expires', '1s'))}", "SAY sent"
    )
    sender.wait_dialog()
    sender.answer()
    until("its sender is told", lambda: has_heard(fleet, laptop, "has expired: it reached nobody in time"), 120)
    mini.up("--runs", "mine", listen=mini.facts["listen"][0])
    until("it is shown", lambda: sent(laptop, "when you are back")[0]["state"] == "shown", 120)
    until("the model has it", lambda: has_heard(fleet, mini, "when you are back"))
    assert not has_heard(fleet, mini, "now-or-never")
    assert sent(laptop, "now-or-never")[0]["state"] == "expired"
    for terminal in (reader, sender):
        terminal.close()
