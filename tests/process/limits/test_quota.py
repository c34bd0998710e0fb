"""The quota brake and going on at the reset, with the real Claude Code and Codex; the stand-in for their models states
the quota.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from mesh.base.clock import parse_rfc3339_ms, rfc3339
from tests.fakes.agents import PLACES, needs, open_agents
from tests.fakes.models import Models, models
from tests.process.nodes import START_S, Node, open_network, repository, until
from tests.process.terminals import ask, open_terminal_network

pytestmark = needs("claude", "codex")


class Scene(NamedTuple):
    """A laptop, and two machines with agents that share their logins."""

    laptop: Node
    mini: Node
    tower: Node
    models: Models
    shop: Path

    def delegate(self, machine: str, agent: str, prompt: str) -> str:
        return str(self.laptop.ask("delegate", machine, "--agent", agent, "--detach", prompt, cwd=self.shop)["task"])

    def task(self, task: str, **fields: str) -> Any:
        """Wait until a task has the given fields."""
        return until(
            f"the task has {fields}",
            lambda: next(
                (one for one in ask(self.laptop, "tasks") if one["task"] == task and one.items() >= fields.items()),
                None,
            ),
            2 * START_S,
        )


def quota(node: Node, agent: str, used_pct: int, window: str = "5h") -> Any:
    """Wait until a machine knows a reading."""
    wanted = {"agent": agent, "window": window, "used_pct": used_pct}.items()
    return until(
        f"{node.name} knows {used_pct}%",
        lambda: next((row for row in ask(node, "hold.status")["quota"] if row.items() >= wanted), None),
        START_S,
    )


def log_in(node: Node, token: str) -> None:
    (node.user / ".claude").mkdir(exist_ok=True)
    (node.user / ".claude/settings.json").write_text(
        json.dumps({"env": {"CLAUDE_CODE_OAUTH_TOKEN": f"sk-ant-oat01-{token}"}})
    )


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    with models() as service, open_network(tmp_path_factory.mktemp("quota")) as network:
        nodes, base = [network.node(name) for name in ("laptop", "mini", "tower")], f"http://{service.address}"
        for node in nodes:
            node.environ = {
                name: value
                for name, value in node.environ.items()
                if not name.startswith(("CLAUDE_", "CODEX_", "ANTHROPIC_"))
            }
            node.environ |= {
                "PATH": PLACES,
                "ANTHROPIC_BASE_URL": base,
                "OPENAI_BASE_URL": f"{base}/v1",
                "OPENAI_API_KEY": "sk-of-both",
            }
            node.up("--runs", "mine", wait=False)
        for node in nodes:
            node.facts = node.first_line()
        for node in nodes[1:]:
            network.pair(nodes[0], node)
        yield Scene(*nodes, service, repository(nodes[0]))


@pytest.mark.parametrize("agent", ["claude", "codex"])
def test_a_login_at_91_percent_waits_on_all_its_machines(scene: Scene, agent: str):
    laptop, mini, tower, service, _ = scene
    log_in(mini, "shared")
    log_in(tower, "shared")
    assert (
        sum(f"{agent} " in line.lower() and "not braked" in line for line in ask(mini, "hold.status")["unmeasured"])
        == 1
    )
    reset_s = int(time.time()) + 3600
    service.quota = {"5h": (91, reset_s), "7d": (20, reset_s + 86_400)}
    running = scene.delegate("mini", agent, f"Work.\nREAD a.txt\nSAY {agent} ended")
    row = quota(tower, agent, 91)
    assert row["braked_until"] == rfc3339(reset_s * 1000)
    assert quota(laptop, agent, 20, "7d")["braked_until"] is None
    assert scene.task(running, state="done")["message"] == f"{agent} ended"
    here, there = scene.delegate("mini", agent, "SAY here"), scene.delegate("tower", agent, "SAY there")
    for task in (here, there):
        assert (
            f"91% of its 5-hour quota, until {time.strftime('%Y-%m-%d %H:%M %Z', time.localtime(reset_s))}"
            in scene.task(task, state="accepted", reason="quota")["detail"]
        )
    assert b"sk-ant-oat01-shared" not in mini.bytes_at_rest()

    service.quota = {"5h": (12, reset_s), "7d": (20, reset_s + 86_400)}
    if agent == "claude":
        log_in(tower, "another")
        scene.task(there, state="done")
        assert quota(mini, agent, 12)["login"] != row["login"]
        scene.task(here, state="accepted", reason="quota")
        laptop.run("task", "cancel", here)
    else:
        tower.run("config", "set", "limits.quota_pause_5h_percent", "92")
        assert scene.task(here, state="done")["attempt"] == 1, "the newer and lower reading of tower frees mini"
        tower.run("config", "set", "limits.quota_pause_5h_percent", "90")


@pytest.mark.parametrize(
    ("key", "value", "usual"), [("quota_brake", "false", "true"), ("quota_pause_7d_percent", "98", "95")]
)
def test_the_settings_of_the_brake_apply_at_once(scene: Scene, key: str, value: str, usual: str):
    log_in(scene.mini, key)
    scene.models.quota = {"7d": (97, int(time.time()) + 86_400)}
    scene.task(scene.delegate("mini", "claude", "SAY measured"), state="done")
    waiting = scene.delegate("mini", "claude", "SAY freed")
    scene.task(waiting, state="accepted", reason="quota")
    scene.mini.run("config", "set", f"limits.{key}", value)
    scene.task(waiting, state="done")
    scene.mini.run("config", "set", f"limits.{key}", usual)


def test_a_running_task_ends_and_any_skips_the_braked_machine(scene: Scene):
    laptop, mini, tower, service, shop = scene
    log_in(mini, "full")
    log_in(tower, "empty")
    service.quota = {}
    running = scene.delegate("mini", "claude", "Work.\nHOLD running\nREAD a.txt\nSAY ended normally")
    until("it runs", lambda: "running" in service.holding, START_S)
    service.quota = {"7d": (96, int(time.time()) + 86_400)}
    scene.task(scene.delegate("mini", "claude", "SAY measured"), state="done")
    assert quota(mini, "claude", 96, "7d")["braked_until"]
    service.release("running")
    assert scene.task(running, state="done")["message"] == "ended normally"
    service.quota = {}
    said = laptop.run("delegate", "any", "--agent", "claude", "SAY elsewhere", cwd=shop).err
    assert "chose tower: 0 of 2 slots taken" in said
    assert "not mini (the task would wait: Claude Code has used 96% of its 7-day quota, until " in said
    assert "has the repository" in laptop.run("run", "any", "--", "true", cwd=shop).err
    assert laptop.run("run", "mini", "--", "echo", "commands pass", cwd=shop).out == "commands pass\n"


def test_any_knows_warm_caches_and_holds(scene: Scene):
    laptop, mini, project = scene.laptop, scene.mini, repository(scene.laptop, "warm")
    (project / ".hivemesh").mkdir()
    (project / ".hivemesh/setup").write_text("#!/bin/sh\nmkdir -p target; touch target/made\n")
    (project / ".hivemesh/setup").chmod(0o755)
    laptop.run("run", "mini", "--yes", "--", "true", cwd=project)
    said = laptop.run("run", "any", "--yes", "--", "true", cwd=project).err
    assert re.search(r"chose mini: [^;]*has the repository and its setup; not tower", said), said
    mini.run("fleet", "hold", "--here")
    said = laptop.run("run", "any", "--yes", "--", "true", cwd=project).err
    mini.run("fleet", "release", "--here")
    assert re.search(r"chose tower: [^;]*; not mini \(the task would wait: ", said), said


def test_without_further_readings_the_brake_holds_until_the_reset_despite_a_crash_and_damage(scene: Scene):
    laptop, mini, _, service, _ = scene
    log_in(mini, "used-up")
    reset_s = int(time.time()) + 40
    service.quota = {"5h": (100, reset_s)}
    refused = scene.task(scene.delegate("mini", "claude", "SAY never"), state="failed")
    assert refused["reason"] == "quota"
    service.quota = {}
    waiting = scene.delegate("mini", "claude", "SAY after the reset")
    scene.task(waiting, state="accepted", reason="quota")  # A crash during the offer would leave it lost.
    mini.kill()
    [file] = mini.home.rglob("quota.json")
    file.write_text("damaged")
    mini.up("--runs", "mine", listen=mini.facts["listen"][0])
    done = scene.task(waiting, state="done")
    assert (done["attempt"], done["message"]) == (1, "after the reset")
    assert (parse_rfc3339_ms(done["started_at"]) or 0) >= reset_s * 1000
    assert {"quota.braked", "quota.freed"} <= {row["event"] for row in laptop.lines("self", "events")}


@needs("tmux")
def test_a_session_tells_its_quota_through_the_status_line_and_the_persons_own_stays(tmp_path: Path):
    with open_network(tmp_path) as network, open_agents(mini := network.node("mini")) as agents:
        del agents.environ["ANTHROPIC_API_KEY"]
        login = {"accessToken": "sk-ant-oat01-own", "expiresAt": 4 << 40, "scopes": ["user:inference"]}
        login["subscriptionType"] = "max"
        (mini.user / ".claude/.credentials.json").write_text(json.dumps({"claudeAiOauth": login}))
        file = mini.user / ".claude/settings.json"
        own = {"type": "command", "command": "echo \"mine has $(grep -c 'session_id') input\" # it's mine"}
        file.write_text(json.dumps(settings := json.loads(file.read_text()) | {"statusLine": own}))
        mini.up()
        mini.run("init", "--yes", "--agent", "claude", "--status-line")
        reset_s = int(time.time()) + 3600
        agents.models.quota = {"5h": (42, reset_s), "7d": (96, reset_s + 86_400)}
        terminal = agents.terminal("claude", repository(mini))
        terminal.prompt("SAY hello")
        terminal.wait("mine has 1 input")
        assert quota(mini, "claude", 42)["braked_until"] is None
        assert quota(mini, "claude", 96, "7d")["braked_until"] == rfc3339((reset_s + 86_400) * 1000)
        mini.run("init", "--remove")
        assert json.loads(file.read_text()).items() >= settings.items()


@needs("tmux")
def test_a_limited_session_goes_on_at_the_reset_once_no_hold_covers_it(tmp_path: Path):
    with open_network(tmp_path) as network, open_agents(mini := network.node("mini")) as agents:
        del agents.environ["ANTHROPIC_API_KEY"]
        login = {"accessToken": "sk-ant-oat01-own", "expiresAt": 4 << 40, "scopes": ["user:inference"]}
        login["subscriptionType"] = "max"
        (mini.user / ".claude/.credentials.json").write_text(json.dumps({"claudeAiOauth": login}))
        mini.up()
        mini.run("init", "--yes", "--agent", "claude")
        mini.run("config", "set", "limits.resume", "auto")
        terminal = agents.terminal("claude", repository(mini))
        mini.run("fleet", "hold")
        reset_s = int(time.time()) + 20
        agents.models.quota = {"5h": (100, reset_s)}
        terminal.prompt("SAY finished at last")
        [row] = terminal.until(
            "it is limited", lambda: [row for row in ask(mini, "fleet", status="limited") if row["limit"]]
        )
        assert row["limit"]["resets_at"] == rfc3339(reset_s * 1000)
        assert quota(mini, "claude", 100)["braked_until"] == rfc3339(reset_s * 1000)
        terminal.wait("esc to cancel")
        terminal.keys("Escape")
        agents.models.quota = {}
        terminal.until(
            "the inbox offers it", lambda: [one["mode"] for one in ask(mini, "inbox")] == ["proposal"], START_S
        )
        [item] = ask(mini, "inbox")
        assert time.time() >= reset_s
        assert row["session"][:13] in json.dumps(item)
        assert not agents.models.heard("The quota has been reset")
        mini.run("fleet", "release")
        terminal.wait_said("finished at last")
        assert agents.models.heard("The quota has been reset")
        until("the offer is gone", lambda: not ask(mini, "inbox"))


@needs("tmux")
def test_the_item_drops_a_used_up_agent_and_at_the_reset_only_codex_is_told_to_go_on(tmp_path: Path):
    with open_network(tmp_path) as network, open_agents(mini := network.node("mini")) as agents:
        del agents.environ["ANTHROPIC_API_KEY"]
        login = {"accessToken": "sk-ant-oat01-own", "expiresAt": 4 << 40, "scopes": ["user:inference"]}
        login["subscriptionType"] = "max"
        (mini.user / ".claude/.credentials.json").write_text(json.dumps({"claudeAiOauth": login}))
        mini.environ |= agents.environ | {"OPENAI_API_KEY": "key-of-mini"}
        mini.up("--runs", "mine")
        mini.run("init", "--yes")
        agents.trust_hooks()
        shop = repository(mini)
        claude, codex = agents.terminal("claude", shop), agents.terminal("codex", shop)
        reset_s = int(time.time()) + 30
        agents.models.quota = {"5h": (100, reset_s)}

        def item(*options: str) -> dict[str, Any]:
            def listed() -> list[Any]:
                items = ask(mini, "inbox")
                return [one for one in items if "by itself" in one["command"] and one["options"] == [*options]]

            return dict(claude.until(f"the item offers {options}", listed)[0])

        claude.prompt("SAY finished at last")
        item("wait", "codex on mini", "dismiss")
        codex.prompt("SAY not now")
        mini.run("inbox", "answer", item("wait", "dismiss")["id"], "wait")
        assert quota(mini, "codex", 100)["braked_until"] == rfc3339(reset_s * 1000)
        until(
            "both are limited until the reset",
            lambda: (
                [row["limit"]["resets_at"] for row in ask(mini, "fleet", status="limited") if row["limit"]]
                == [rfc3339(reset_s * 1000)] * 2
            ),
        )
        agents.models.quota = {}
        # The offer for Codex shows that the node has dealt with the reset.
        until("Codex is offered", lambda: [one["mode"] for one in ask(mini, "inbox")] == ["proposal"], START_S)
        assert (ask(mini, "session.say.list")["messages"], agents.models.heard("quota has been reset")) == ([], False)
        assert time.time() >= reset_s
        mini.run("allow", ask(mini, "inbox")[0]["id"], "--yes")
        codex.wait_said("not now")
        assert agents.models.heard("The quota has been reset")
        until("the offer is gone", lambda: not ask(mini, "inbox"))


@needs("tmux")
def test_codex_takes_over_with_the_denials_of_claude(tmp_path: Path):
    with open_terminal_network(tmp_path) as network, open_agents(mini := network.node("mini")) as agents:
        del agents.environ["ANTHROPIC_API_KEY"]
        login = {"accessToken": "sk-ant-oat01-own", "expiresAt": 4 << 40, "scopes": ["user:inference"]}
        login["subscriptionType"] = "max"
        (mini.user / ".claude/.credentials.json").write_text(json.dumps({"claudeAiOauth": login}))
        mini.environ |= agents.environ | {"OPENAI_API_KEY": "key-of-mini"}
        mini.up("--runs", "mine")
        mini.run("init", "--yes")
        agents.trust_hooks()
        shop = repository(mini)
        (shop / ".claude").mkdir()
        (shop / ".claude/settings.json").write_text(json.dumps({"permissions": {"deny": ["Bash(sh ship.sh)"]}}))
        for name in ("ship", "test"):
            (shop / f"{name}.sh").write_text(f"echo has-run-{name}")
        agents._trust_folder("codex", shop)
        claude = agents.terminal("claude", shop)
        agents.models.quota = {"5h": (100, int(time.time()) + 3600)}
        claude.prompt("Finish the work.")
        [item] = claude.until(
            "Codex is offered", lambda: [item for item in ask(mini, "inbox") if "codex on mini" in item["options"]]
        )
        agents.models.quota = {}
        agents.models.scripts["whose quota is used up."] = "DO sh ship.sh\nDO sh test.sh"
        mini.run("inbox", "answer", item["id"], "codex on mini")
        until("Codex has run the tests", lambda: agents.models.heard("has-run-test"), 2 * START_S)
        assert not agents.models.heard("has-run-ship")
        assert mini.ask("rule", "test", "Bash", "sh ship.sh", cwd=shop)["verdict"] == "deny"
        [terminal] = mini.ask("terminal", "list")
        ask(mini, "terminal.rm", terminal=terminal["terminal"])
        until(
            "the denials have ended",
            lambda: mini.ask("rule", "test", "Bash", "sh ship.sh", cwd=shop)["verdict"] != "deny",
        )
