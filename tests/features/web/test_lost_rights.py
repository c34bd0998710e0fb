"""Taking a right away from a phone, a token or a machine reaches what it has left waiting."""

from __future__ import annotations

import json
import urllib.request
from collections.abc import Iterator

import pytest

from tests.browser.fleet import Agent, run_task, wait_task
from tests.features.fleet import open_network
from tests.features.web.test_phone import World, answer, start_fleet
from tests.process.nodes import Node, repository, until
from tests.process.prompts import Session, name_answerers, verb


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with open_network(tmp_path_factory.mktemp("lost")) as network:
        yield start_fleet(network)


def waiting_texts(node: Node) -> list[str]:
    return [message["text"] for message in node.ask("say", "list")]


def test_a_phones_messages_go_with_its_right_also_after_restarts(world: World) -> None:
    laptop, mini = world.laptop, world.mini
    name_answerers(mini, laptop)
    (mini.user / ".claude/sessions").mkdir(exist_ok=True)
    agent = Agent(mini, "/srv/shop", "Work").write("busy")
    agent.event("UserPromptSubmit", prompt="Work").wait()
    heard = (agent.id, "hook")
    until("it is listed", lambda: heard in [(row["session"], row["status_source"]) for row in verb(laptop, "fleet")])
    for name in ("revoked", "lessened", "late", "kept"):
        phone = world.phone(name=name, full=True)
        assert phone.ask(f"/api/sessions/{agent.id}/say", {"text": name})[1]["state"] == "queued"

    laptop.run("dashboard", "phone", "revoke", "revoked")
    laptop.run("dashboard", "phone", "set", "lessened", "--full", "no")
    laptop.run("dashboard", "phone", "set", "kept", "--spend", "no")
    assert waiting_texts(mini) == ["late", "kept"]

    mini.end()
    laptop.run("dashboard", "phone", "revoke", "late")
    assert "revoked phone" in str(verb(laptop, "status")["warnings"])
    laptop.end()
    for node in (mini, laptop):
        node.up("--api", "127.0.0.1:0")
    laptop.run("machine", "connect", "mini", mini.facts["listen"][0])
    until("it is withdrawn", lambda: waiting_texts(mini) == ["kept"])


@pytest.mark.parametrize("loser", ["nobody", "phone", "machine"])
def test_a_yes_that_the_agent_has_not_used_goes_with_its_right(world: World, loser: str) -> None:
    laptop, mini = world.laptop, world.mini
    name_answerers(mini, laptop)
    mini.run("rule", "add", f'ask command="make {loser}"')
    phone, session = world.phone(name=f"of {loser}"), Session(mini, mini.user, "codex")

    def is_denied() -> bool:
        return b'"deny"' in session.hook("PreToolUse", command=f"make {loser}").communicate()[0]

    assert is_denied()
    assert answer(phone, session.item(laptop), "allow") == 200
    if loser == "phone":
        laptop.run("dashboard", "phone", "revoke", "of phone")
    elif loser == "machine":
        name_answerers(mini)
    assert is_denied() == (loser != "nobody")


def test_a_waiting_task_goes_with_the_right_of_its_token_or_machine(world: World) -> None:
    laptop, mini = world.laptop, world.mini
    verb(mini, "config.set", key="runs", value="mine")
    verb(mini, "hold.on", here=True)
    url = json.loads((laptop.home / "run/api.json").read_text())["url"]
    token = laptop.ask("dashboard", "token", "ci", "--work")["token"]
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    request = urllib.request.Request(f"{url}/api/tasks", b'{"node": "mini", "argv": ["true"]}', headers)
    with urllib.request.urlopen(request) as reply:
        of_token = json.load(reply)["task"]
    unasked = run_task(laptop, mini, "true")
    for task in (of_token, unasked):
        wait_task(laptop, task, "accepted")
    laptop.run("dashboard", "revoke", "ci")
    wait_task(laptop, of_token, "cancelled")
    verb(mini, "config.set", key="runs", value="ask")
    wait_task(laptop, unasked, "failed")

    approved = run_task(laptop, mini, "true")
    [item] = until("it asks", lambda: [item for item in verb(mini, "inbox") if item["task"] == approved])
    mini.run("allow", item["id"], "--yes")
    verb(mini, "fleet.release", here=True)
    wait_task(laptop, approved, "done")


def test_a_given_job_starts_no_further_task_without_the_right(world: World) -> None:
    laptop, mini = world.laptop, world.mini
    verb(mini, "config.set", key="runs", value="mine")
    verb(mini, "config.set", key="tasks.sandbox", value="off")
    plan, go, canary = (laptop.user / name for name in ("plan.toml", "go", "canary"))
    plan.write_text(
        f'[[task]]\nname = "first"\nrun = "touch {go}.ready; until [ -e {go} ]; do sleep 0.1; done"\n'
        f'[[task]]\nname = "second"\nrun = "touch {canary}"\ndepends_on = ["first"]\n'
    )
    words = ("job", "start", "--file", str(plan), "--on", "mini", "--detach", "--yes")
    job = laptop.ask(*words, cwd=repository(laptop))["job"]
    until("the first step runs", go.with_suffix(".ready").exists)
    verb(mini, "config.set", key="runs", value="ask")
    go.touch()
    until("it says why", lambda: "lost the right" in str(verb(mini, "job.show", job=job)))
    assert not canary.exists()
    mini.run("job", "cancel", job, "--yes")
