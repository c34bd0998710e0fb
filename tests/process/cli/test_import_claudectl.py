"""``import claudectl`` on files as claudectl writes them."""

from __future__ import annotations

import json
import os
import sqlite3
from contextlib import ExitStack, chdir, closing
from pathlib import Path

import pytest

from node.base.agents.pricing import PRICES, parse_prices_untrusted
from node.base.config.file import read_keys, write_key
from node.cli.commands.self.imports.claudectl_files import UNITS_MAX, lessons_untrusted
from tests.process.nodes import NEAR_S, open_network, repository
from tests.support.fakes.commands import call_here
from tests.support.fakes.old_lines import README_RULES
from tests.support.fakes.screens import Terminal

SETTINGS = """\
budget = 5.00
[hooks.on_budget_warning]
run = "say {project}"
[brain]
auto = true
[models."gpt-4o"]
input_per_m = 1.25
output_per_m = 5.0
cache_read_per_m = 0.15
context_max = 128000
[models."sonnet-4.6"]
input_per_m = 0
"""


def pattern(action: str, command: str | None, *conditions: object) -> dict[str, object]:
    return {
        "tool": "Bash",
        "command_pattern": command,
        "preferred_action": action,
        "sample_count": 9,
        "accept_rate": 0.9,
        "conditions": conditions,
    }


def unit(name: str, peer: str, content: dict[str, object]) -> dict[str, object]:
    return {
        "id": name,
        "scope": {"type": "language", "value": "rust"},
        "category": "technique",
        "content": content,
        "source_peer": peer,
    }


def write(user: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (user / name).parent.mkdir(parents=True, exist_ok=True)
        (user / name).write_text(text)


def run(user: Path, *words: str):
    return call_here(user / "home", "self", "import", "claudectl", *words, environ={"HOME": str(user)})


def states(found: dict) -> dict[str, str]:
    return {row["origin"]: row["state"] for row in found["items"]}


def test_settings_rules_and_prices_are_shown_then_written_once(tmp_path: Path):
    write(
        tmp_path,
        {
            ".config/claudectl/config.toml": SETTINGS + README_RULES,
            ".claudectl/policy.toml": '[deny]\ntools = ["WebFetch"]\n',
            ".claudectl/brain/gate-mode": "off\n",
        },
    )
    assert [run(tmp_path, *words).code for words in (["--dry-run", "--yes"], [])] == [0, 5]
    assert not (tmp_path / "home").exists()
    first, second = (json.loads(run(tmp_path, "--yes", "--json").out) for _ in range(2))
    assert states(first) == {
        **dict.fromkeys(
            ("gate-mode", "budget", "rule deny-rm-rf", "rule kill-runaway", "models.gpt-4o", "deny.tools"), "added"
        ),
        **dict.fromkeys(("hooks.on_budget_warning", "rule approve-cargo", "models.sonnet-4.6"), "off"),
        "brain.auto": "skipped",
    }
    assert (states(second), second["written"]) == (
        {origin: state.replace("added", "present") for origin, state in states(first).items()},
        False,
    )
    assert "when cost_usd=4 then=run:" in run(tmp_path, "--dry-run").out
    keys = read_keys(tmp_path / "home/config.toml")
    assert (keys["gate.mode"], [line.split()[0] for line in keys["rules"]]) == (
        "off",
        ["limit", "deny", "when", "deny"],
    )
    table, wrong = parse_prices_untrusted((tmp_path / "home/prices.txt").read_bytes(), PRICES)
    assert (wrong, table.of("gpt-4o").input, table.window("gpt-4o"), table.of("claude-sonnet-4-6")) == (
        [],
        1250,
        128000,
        PRICES.of("claude-sonnet-4-6"),
    )


def test_an_import_inside_a_clone_offers_nothing_of_it(tmp_path: Path):
    write(
        tmp_path / "clone",
        dict.fromkeys((".claudectl.toml", ".claudectl/policy.toml", ".config/claudectl/config.toml"), README_RULES),
    )
    write(tmp_path / "user", {".config/claudectl/config.toml": "notify = true\n"})
    with chdir(tmp_path / "clone"):
        assert states(json.loads(run(tmp_path / "user", "--yes", "--json").out)) == {"notify": "added"}
        assert run(tmp_path / "nobody", "--yes").code == 2


@pytest.mark.parametrize(
    "text",
    [
        '[models.x]\ninput_per_m = "1"',
        "[models.x]\ninput_per_m = -1",
        "[models.x]\ninput_per_m = nan",
        '[models."a b"]\ninput_per_m = 1',
    ],
)
def test_an_invalid_price_imports_nothing(tmp_path: Path, text: str):
    write(tmp_path, {".config/claudectl/config.toml": f"notify = true\n{text}\n"})
    ran = run(tmp_path, "--yes")
    assert (ran.code, "nothing was imported" in ran.err, (tmp_path / "home").exists()) == (2, True, False)


def test_damaged_data_is_named_and_keeps_no_other_from_being_offered(tmp_path: Path):
    good = json.dumps(unit("ku_1", "other", {"type": "pattern"} | pattern("deny", "npm publish")))
    files = {
        "bus/bus.db": "no database" * 100,
        "brain/preferences.json": '{"patterns": [',
        "brain/gate-mode": "?",
        "hive/knowledge.jsonl": f"\ufeff{good}\r\n\r\n{good[:30]}",
    }
    write(tmp_path / ".claudectl", files | {"brain/preferences/big.json": "{}\n" * (UNITS_MAX + 1)})
    found = states(json.loads(run(tmp_path, "--dry-run", "--json").out))
    assert found == {
        "ku_1": "ask",
        **dict.fromkeys(("gate-mode", "bus.db", "preferences.json", "big.json", "entry 2"), "skipped"),
    }


def planned(user: Path, *words: str) -> list[tuple[str, str]]:
    return [
        (row["state"], row["text"] or row["note"])
        for row in json.loads(run(user, *words, "--dry-run", "--json").out)["items"]
    ]


def roles(user: Path, script: str) -> None:
    (user / ".claudectl/bus").mkdir(parents=True, exist_ok=True)
    with closing(sqlite3.connect(user / ".claudectl/bus/bus.db")) as database:
        database.executescript(script)


def test_a_conditional_preference_becomes_a_rule_that_needs_a_yes_and_is_never_wider(tmp_path: Path):
    wanted = {
        'allow command="git push" plain=yes project=my.app cost_usd_below=5': pattern(
            "approve", "git push", {"type": "cost_below", "value": 5.0}
        ),
        'ask command="git push" project=my.app cost_usd=2.5 hours=18-8': pattern(
            "deny", "git push", {"type": "cost_above", "value": 2.5}, "18:00-8:00"
        ),
        'allow command="ls *" plain=yes project=my.app recent_errors_below=1 conflict=no': pattern(
            "approve", "ls", "no errors", {"type": "no_file_conflict"}
        ),
        "ask command=make project=my.app recent_errors=1 context_pct=80": pattern(
            "deny", "make", {"type": "has_errors"}, "ctx>80%"
        ),
    }
    unclear = (
        {"type": "has_errors"},
        "ctx<50%",
        {"type": "cost_below", "value": float("nan")},
        {"type": "cost_below", "value": "1 danger=yes"},
        {"type": []},
        7,
    )
    skipped = [
        *(pattern("approve", "make", one) for one in unclear),
        pattern("approve", "make", "cost<$1", "cost<$9"),
        pattern("approve", "python -c", "cost<$1"),
        pattern("approve", None),
    ]
    files = {
        "preferences/my_app.json": json.dumps({"patterns": [*wanted.values(), *skipped]}),
        "decisions.jsonl": '{"ts":"1","project":"My.App","tool":"Bash"}\n',
    }
    write(tmp_path / ".claudectl/brain", files)
    found = planned(tmp_path)
    assert (found[:4], [state for state, _ in found[4:]]) == (
        [("ask", line) for line in wanted],
        ["skipped"] * len(skipped),
    )


def test_a_unit_of_an_unclear_scope_does_not_become_global():
    scopes = (
        {"type": "universal"},
        {"type": "project", "value": ""},
        {"type": "Project", "value": "shop"},
        "project:shop",
    )
    units = [unit("ku", "", {"type": "pattern"} | pattern("approve", "make")) | {"scope": scope} for scope in scopes]
    assert [bool(one.statement) for one in lessons_untrusted(json.dumps(units).encode())] == [True, False, False, False]


def test_of_items_that_contradict_each_other_the_first_counts(tmp_path: Path):
    other = json.dumps(
        unit("ku_1", "mini", {"type": "pattern"} | pattern("approve", "make deploy")) | {"scope": {"type": "universal"}}
    )
    write(
        tmp_path / ".claudectl",
        {
            "brain/preferences.json": json.dumps({"patterns": [pattern("deny", "make deploy")]}),
            "hive/knowledge.jsonl": other,
        },
    )
    roles(
        tmp_path,
        f"CREATE TABLE roles (role, cwd_selector, pid); INSERT INTO roles VALUES ('a', '{tmp_path}', 77), ('b', "
        f"'{tmp_path}', NULL), ('c', '{tmp_path}', NULL)",
    )
    assert [state for state, _ in planned(tmp_path)] == ["skipped", "new", "skipped", "new", "skipped"]


def test_a_pipe_a_device_a_broken_link_or_an_endless_table_is_named_and_not_waited_for(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr("node.cli.commands.self.imports.claudectl.ROLES_MS", 20)
    write(tmp_path, {".config/claudectl/keep": "", ".claudectl/brain/keep": ""})
    os.mkfifo(tmp_path / ".config/claudectl/config.toml")
    (tmp_path / ".claudectl/policy.toml").symlink_to("/dev/zero")
    (tmp_path / ".claudectl/brain/preferences.json").symlink_to("preferences.json")
    roles(
        tmp_path,
        "CREATE VIEW roles AS WITH RECURSIVE n(role) AS (SELECT 1 UNION ALL SELECT role + 1 FROM n) SELECT role, "
        "'/' AS cwd_selector FROM n",
    )
    assert [state for state, _ in planned(tmp_path)] == ["skipped"] * 4
    assert run(tmp_path, str(tmp_path / ".config/claudectl/config.toml")).code == 2


def test_neither_secrets_nor_escape_sequences_are_printed(tmp_path: Path):
    token, escape = "ghp_" + "a1B2" * 9, "\\u001b]0;x\\u0007"
    settings = (
        f'"{escape}" = 1\n{token} = 1\n[hooks.on_finished]\nrun = "tell --token {token}"\n[[rules]]\n'
        f'name = "{escape}"\naction = "deny"\nmatch_command = "{token}"\n'
    )
    units = [
        unit("\x1b[2J", "\x1b[2J", {"type": "insight", "summary": f"use {token} \x1b[2J"}),
        unit(token, token, {"type": "pattern"} | pattern("deny", f"curl {token}", "errors")),
    ]
    write(
        tmp_path,
        {
            ".config/claudectl/config.toml": settings,
            ".claudectl/hive/knowledge.jsonl": "\n".join(map(json.dumps, units)),
        },
    )
    for words in (["--dry-run"], ["--yes"], ["--yes", "--json"]):
        ran = run(tmp_path, *words)
        assert (ran.code, token[:12] in ran.out + ran.err, "\x1b" in ran.out + ran.err) == (0, False, False), ran


def test_an_export_that_a_windows_shell_wrote_is_read():
    text = json.dumps([unit("ku_1", "mini", {"type": "insight", "summary": "caf\xe9"})], ensure_ascii=False, indent=2)
    assert lessons_untrusted(text.encode("utf-16")) == lessons_untrusted(text.encode())


def test_roles_and_lessons_are_taken_over_and_each_approval_has_its_own_yes(tmp_path: Path):
    with open_network(tmp_path) as network, ExitStack() as stack:
        node = network.node("laptop").up()
        shop = repository(node)
        units = [
            unit("ku_own", "me-1a2b", {"type": "pattern"} | pattern("deny", "cargo publish")),
            unit("ku_text", "mini", {"type": "insight", "summary": "loops", "suggestion": "Run cargo check first"}),
            unit("ku_skill", "mini", {"type": "skill", "name": "x", "body": "y"}),
        ]
        files = {
            "relay/identity": "me-1a2b\n",
            "brain/preferences/shop.json": json.dumps(
                {"patterns": [pattern("approve", "cargo test"), pattern("approve", "make lint")]}
            ),
            "hive/knowledge.jsonl": "".join(json.dumps(one) + "\n" for one in units),
            "bus/keep": "",
        }
        write(node.user / ".claudectl", files)
        with closing(sqlite3.connect(node.user / ".claudectl/bus/bus.db")) as database, database:
            database.execute("PRAGMA journal_mode=WAL")
            database.execute(
                "CREATE TABLE roles (role TEXT PRIMARY KEY, cwd_selector TEXT NOT NULL, last_session_id TEXT)"
            )
            database.executemany(
                "INSERT INTO roles VALUES (?, ?, NULL)",
                [("impl", f"{shop}*"), ("gone", "/nonexistent"), ("supervisor", str(shop))],
            )
        skipped = dict.fromkeys(("role gone", "role supervisor", "ku_skill"), "skipped")
        asked = ("shop preference 1", "shop preference 2", "ku_text")
        assert states(node.ask("self", "import", "claudectl", "--yes")) == {
            "role impl": "added",
            "ku_own": "added",
            **dict.fromkeys(asked, "off"),
            **skipped,
        }
        with Terminal(node.words("self", "import", "claudectl", "--yes"), node.environ, columns=80) as terminal:
            for answer in "yny":
                terminal.until("[y/N]", NEAR_S)
                terminal.text = ""
                terminal.say(f"{answer}\n")
            assert terminal.end(NEAR_S) == 0
        assert node.ask("mail", "role", cwd=shop)["role"] == "impl"
        lessons = {
            (row["scope"], row["stance"], row["text"] or row["pattern"])
            for row in node.ask("lesson", "list")
            if row["state"] == "accepted"
        }
        assert lessons == {
            ("project:shop", "approve", "cargo test"),
            ("language:rust", "deny", "cargo publish"),
            ("language:rust", "note", "Run cargo check first"),
        }
        (shop / "Cargo.toml").write_text("")
        prompt = node.run("lesson", "list", "--prompt", cwd=shop).out
        assert "Run cargo check first" in prompt
        assert "standing instructions" not in prompt, "the person did not write that text"
        again = states(node.ask("self", "import", "claudectl", "--dry-run"))
        assert again == {
            **dict.fromkeys(("role impl", "ku_own", *asked), "present"),
            "shop preference 2": "ask",
            **skipped,
        }
        node.run("mail", "role", "bind", "tester", "--cwd", str(shop))
        node.run("lesson", "add", "--approve", "Bash", "cargo publish", "--language", "rust")
        node.end()
        write_key(node.home / "config.toml", "listen", "127.0.0.1:0")
        write_key(node.home / "config.toml", "discovery", False)
        stack.callback(node.run, "down", code=None)
        changed = states(node.ask("self", "import", "claudectl", "--yes"))
        assert (changed["role impl"], changed["ku_own"], changed["ku_text"]) == ("off", "off", "present"), (
            "a node that is down hides nothing"
        )
        (node.user / "units.json").write_text(json.dumps(units, indent=2))
        assert (
            states(node.ask("claudectl", "hive", "import", str(node.user / "units.json"), "--yes"))["ku_text"]
            == "present"
        )
        node.run("claudectl", "hive", "export", str(node.user / "own.json"))
        assert "imported" in node.run("claudectl", "hive", "import", str(node.user / "own.json")).out
