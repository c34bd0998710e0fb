"""``spend`` over a fleet."""

from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Iterator

import pytest

from tests.features.fleet import open_network
from tests.process.nodes import Network, Node, repository, until
from tests.process.prompts import verb
from tests.support.fakes.transcripts import Claude, claude_usage

AGENT = """#!/bin/sh
[ "$1" = -p ] || exit 0
cat >/dev/null
echo '{"type":"assistant","message":{"id":"a","model":"claude-sonnet-5","content":[],"usage":{"input_tokens":100000}}}'
while [ -e "$0.hold" ]; do sleep 0.05; done
echo '{"type":"result","subtype":"success","result":"done","total_cost_usd":0.25}'
"""


def spend(
    node: Node, name: str, project: str, dollars: int, hours_ago: float = 0.01, model: str = "claude-haiku-4-5"
) -> None:
    made = Claude(name, f"/srv/{project}", at_ms=int(1000 * (time.time() - 3600 * hours_ago)), model=model)
    made.prompt()
    made.reply(usage=claude_usage(dollars * 1_000_000, 0))
    made.write(node.user / ".claude")


def rows(node: Node, by: str = "project", **args: object) -> dict[str, float]:
    return {row["key"]: row["usd"] for row in verb(node, "spend", by=by, **args)["rows"]}


def start_fleet(network: Network) -> tuple[Node, Node]:
    laptop, mini = network.node("laptop"), network.node("mini")
    (mini.user / "claude").write_text(AGENT)
    (mini.user / "claude").chmod(0o755)
    mini.environ |= {
        "PATH": f"{mini.user}:{mini.environ['PATH']}",
        "ANTHROPIC_API_KEY": "sk-of-the-worker",
        "TZ": "Asia/Kathmandu",
    }
    spend(laptop, "a", "shop", 1)
    spend(mini, "b", "shop", 2)
    spend(mini, "c", "blog", 4, hours_ago=48)
    spend(mini, "d", "blog", 8, hours_ago=300 * 24)
    laptop.up(wait=False)
    mini.up("--runs", "mine")
    laptop.facts = laptop.first_line()
    network.pair(laptop, mini)
    until(
        "the history is on both",
        lambda: all(rows(one, since_ms=0) == {"blog": 12, "shop": 3} for one in (laptop, mini)),
    )
    return laptop, mini


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, Node]]:
    with open_network(tmp_path_factory.mktemp("spend")) as network:
        yield start_fleet(network)


def test_spend_sums_up_the_fleet(fleet: tuple[Node, Node]) -> None:
    laptop, _ = fleet
    until("both sessions are here", lambda: verb(laptop, "spend")["rows"][1]["sessions"] == 2)
    found = laptop.ask("spend", "--since", "24h")
    assert found["rows"] == [{"key": "shop", "usd": 3.0, "tokens": 3_000_000, "sessions": 2, "approximate": False}]
    assert (found["total_usd"], found["tokens"], found["approximate"], found["limits"], found["unheard"]) == (
        3.0,
        3_000_000,
        False,
        [],
        [],
    )
    assert (rows(laptop, "node"), rows(laptop, "model")) == ({"mini": 6, "laptop": 1}, {"claude-haiku-4-5": 7})
    assert list(rows(laptop, "day", since_ms=0).values())[:2] == [8, 4]
    assert "$7.00 and 7.0M tokens since" in laptop.run("spend").out


def test_an_agent_sees_only_the_use_of_its_own_project(fleet: tuple[Node, Node]) -> None:
    laptop, _ = fleet
    (agent := laptop.user / "claude").symlink_to("/bin/sh")
    words = [str(agent), "-c", '"$@"; true', "-", *laptop.words("--json", "spend", "--by", "machine")]
    found = json.loads(subprocess.check_output(words, cwd=repository(laptop, "shop"), env=laptop.environ))
    assert (found["project"], found["total_usd"], [row["usd"] for row in found["rows"]]) == ("shop", 3, [2, 1])


def test_a_delegated_task_counts_while_it_runs_and_once(fleet: tuple[Node, Node]) -> None:
    laptop, mini = fleet
    (mini.user / "claude.hold").touch()
    task = laptop.ask("delegate", "mini", "--agent", "claude", "--detach", "work", cwd=repository(laptop, "api"))[
        "task"
    ]
    until("its reply counts", lambda: rows(laptop).get("api") == 0.2)
    (mini.user / "claude.hold").unlink()
    laptop.run("wait", task)
    until("its own figure counts", lambda: rows(laptop).get("api") == rows(mini).get("api") == 0.25)


def test_a_model_without_a_price_is_unknown_until_the_user_states_one(fleet: tuple[Node, Node]) -> None:
    laptop, mini = fleet
    (mini.home / "prices.txt").write_text("local 3 0 0\n")
    spend(mini, "e", "lab", 1, model="local")
    until("it is named", lambda: verb(laptop, "spend")["unpriced"] == ["local"])
    assert verb(laptop, "spend")["approximate"]
    assert any("prices.txt: line 1: it needs five prices" in text for text in verb(mini, "status")["warnings"])
    (mini.home / "prices.txt").write_text("local 3 0 0 0 0\n")
    assert rows(mini)["lab"] == 3
    until(
        "fleet has it too",
        lambda: any(row["session"] == "e" and row["cost_usd"] == 3 for row in verb(mini, "fleet", all=True)),
    )
    until("it has a price", lambda: rows(laptop)["lab"] == 3 and not verb(laptop, "spend")["approximate"])


def test_a_machine_that_is_away_is_named_and_counts_as_last_heard(fleet: tuple[Node, Node]) -> None:
    laptop, mini = fleet
    before = rows(laptop, since_ms=0)
    mini.end()
    until("mini is unheard", lambda: verb(laptop, "spend")["unheard"] == ["mini"])
    assert rows(laptop, since_ms=0) == before


@pytest.mark.parametrize("is_up", [False, True])
def test_spend_limit_sets_replaces_and_removes_rules(tmp_path, is_up: bool) -> None:
    with open_network(tmp_path) as network:
        mini = network.node("mini")
        mini.up() if is_up else mini.prepare_start()

        def limit(options: str = "") -> list[str]:
            return [row["rule"] for row in mini.ask("spend", "limit", *options.split())["limits"]]

        day, tokens = "limit usd=30 per=day then=stop", "limit tokens=2m per=day project=shop then=pause"
        assert limit() == []
        said = mini.run("spend", "limit", "$20", "--per", "day", "--then", "stop").err
        assert ("and each machine that you add" if is_up else "your others once HiveMesh runs") in said
        assert limit("30 --per day") == limit("30 --per day") == [day]
        assert limit("--tokens 2m --per day --project shop") == [day, tokens]
        for wrong in ("5", "many --per day", "5 --quota 5", "--per day --remove", "--per week --remove"):
            mini.fault("spend", "limit", *wrong.split(), code=2)
        assert limit("30 --remove") == [row["rule"] for row in mini.ask("rule")] == [tokens]


def test_a_limit_on_a_quota_that_is_not_known_warns(tmp_path) -> None:
    with open_network(tmp_path) as network:
        mini = network.node("mini")
        mini.settings += '\n[agents]\nclaude = "/bin/true"\ncodex = "/bin/true"\n'
        mini.up()
        assert "no quota" not in mini.run("spend", "limit", "5", "--per", "day").err
        said = mini.run("spend", "limit", "--quota", "90", "--agent", "codex").err
        assert ("no quota of codex" in said, "no quota of claude" in said) == (True, False)
        assert "no quota of claude" in mini.run("rule", "add", "limit quota=80 then=pause").err


def test_a_machine_with_a_new_key_counts_once_and_keeps_its_hold(tmp_path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        spend(laptop, "a", "shop", 1)
        network.pair(laptop.up(), mini.up())

        def sessions(project: str) -> list[int]:
            return [row["sessions"] for row in verb(mini, "spend")["rows"] if row["key"] == project]

        until("mini has it", lambda: sessions("shop") == [1])
        verb(laptop, "hold.on")
        laptop.run("machine", "key", "rotate", "--yes")
        spend(laptop, "b", "blog", 2)
        until("mini has the new entry", lambda: sessions("blog") == [1])
        assert (rows(mini), rows(mini, "node")) == ({"shop": 1, "blog": 2}, {"laptop": 3})
        assert [verb(node, "fleet.holds", brief=True)["held"] for node in (laptop, mini)] == [True, True]


def test_use_without_a_price_is_never_shown_as_free(tmp_path) -> None:
    with open_network(tmp_path) as network:
        mini = network.node("mini")
        spend(mini, "a", "lab", 1, model="local")
        mini.up().run("rule", "add", "limit tokens=9m per=day then=pause")
        until("it is counted", lambda: verb(mini, "spend")["unpriced"] == ["local"])
        said = mini.run("spend")
        assert "an unknown cost and 1.0M tokens" in said.out
        assert "$0.00" not in said.out
        assert "no price for local" in said.err
        assert "limits count that use at the highest known prices" in said.err
        assert "is set only on this machine" in said.err
        [limit] = verb(mini, "spend")["limits"]
        assert (limit["used_pct"], limit["used_usd"], limit["limit_usd"]) == (11, None, None)
