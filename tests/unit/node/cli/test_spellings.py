"""The parser refuses old names, and stored rules that have them keep their meaning."""

from __future__ import annotations

import json

import pytest

from node.base.command_names import RELEASED_AS, SHOWN_AS, SUPERSEDED_BY, spellings
from tests.support.fakes.commands import call_here


def test_an_old_name_is_refused_and_the_command_of_today_named(tmp_path):
    for old, new in SHOWN_AS.items():
        if old != new:
            ran = call_here(tmp_path, *old.split())
            assert (ran.code, ran.out, f"hivemesh {new} --help" in ran.err) == (2, "", True), (old, ran.err)


@pytest.mark.parametrize(
    ("line", "today"),
    [
        ("peers --help", "hivemesh machine list"),
        ("lesson forget a", "hivemesh lesson remove"),
        ("job run tasks.toml", "hivemesh job start --file"),
        ("task 3f2a", "hivemesh task show ID"),
        ("inbox 3f2a", "hivemesh inbox show ID"),
        ("claim src/a.py", "hivemesh claim add PATH"),
        ("share shop --with ben", "hivemesh share add PROJECT"),
        ("fleet --node=mini", "--node is now --machine"),
        ("invite --ttl 1h", "--ttl is now --expires"),
        ("claim add a --for 1h", "--for is now --expires"),
        ("fleet hold --session a", "hivemesh session pause ID"),
        ("hold on --session a", "hivemesh session pause ID"),
        ("attach", "hivemesh fleet tui"),
        ("init --purge", "hivemesh self uninstall"),
        ("access grant shop", "--scope query"),
    ],
)
def test_an_old_form_is_refused_and_that_of_today_named(tmp_path, line, today):
    ran = call_here(tmp_path, *line.split())
    assert (ran.code, today in ran.err) == (2, True), ran.err


def test_an_installed_completion_script_still_gets_suggestions(tmp_path):
    assert call_here(tmp_path, "completion", "bash", "--", "hivemesh", "mach") == (0, "machine\n", "")


def test_the_check_of_rules_names_the_spelling_of_today(tmp_path):
    rules = [
        f'{action} command="hivemesh {words}"'
        for action, words in (("deny", "expel*"), ("allow", "tasks"), ("ask", "up"))
    ]
    (tmp_path / "config.toml").write_text(f"rules = {json.dumps(rules)}\n")
    ran = call_here(tmp_path, "rule", "check")
    assert (ran.code, ran.out.count("is now")) == (0, 2)
    assert "`hivemesh machine remove`, which the rule covers" in ran.out
    assert "`hivemesh task list`, which the rule does not allow" in ran.out


def test_exit_codes_follow_the_handler(tmp_path):
    assert call_here(tmp_path, "job", "logs", "a", "-f").code == call_here(tmp_path, "logs", "a", "-f").code == 125


def test_the_gate_knows_each_spelling_of_a_command():
    for new, old in (*RELEASED_AS.items(), *((new, old) for old, new in SUPERSEDED_BY.items())):
        assert [*old.split(), "x"] in spellings([*new.split(), "x"]), new
        assert [*new.split(), "x"] in spellings([*old.split(), "x"]), old


@pytest.mark.parametrize(
    ("rule", "line", "verdict"),
    [
        ("deny kill*", "terminal kill api", "deny"),
        ("deny kill*", "--home /h terminal -vq kill api", "deny"),
        ("deny terminal kill*", "kill api", "deny"),
        ("deny hold on*", "fleet hold", "deny"),
        ("deny hold", "session pause api", "deny"),
        ("deny session pause api", "drain --session=api", "deny"),
        ("deny access grant*", "share add shop --outsider", "deny"),
        ("deny expel*", "machine remove mini", "deny"),
        ("deny down", "self down", "deny"),
        ("deny hold --release", "fleet release", "deny"),
        ("ask claim secret.txt", "claim add secret.txt", "ask"),
        ("deny new --runtime shell", "terminal new --agent shell", "deny"),
        ("deny invite --ttl", "machine invite --expires=9d", "deny"),
        ("allow expel *", "machine remove mini", "none"),
        ("allow invite --ttl 1h", "invite --expires 1h", "none"),
        ("deny fleet", "session list", "deny"),
        ("deny delegate", "claudectl relay delegate box fix", "deny"),
        ("ask job list", "--json --home /h claudectl supervisor status", "ask"),
        ("deny terminal kill", "anthrex kill api", "deny"),
        ("deny claudectl relay", "claudectl bus inbox", "none"),
        ("deny delegate", "help claudectl", "none"),
        ("allow fleet", "anthrex ls", "none"),
        ("deny kill*", "terminal screen api", "none"),
        ("deny share", "query ask shop why", "none"),
        ("allow task *", "task show a", "allow"),
        ("allow task *", "task -q cancel a", "none"),
        ("allow session*", "session pause a", "none"),
        ("allow task cancel *", "task cancel a", "allow"),
    ],
)
def test_a_rule_covers_the_same_commands_in_every_spelling(tmp_path, rule, line, verdict):
    action, _, pattern = rule.partition(" ")
    (tmp_path / "config.toml").write_text(f"""rules = ['{action} command="hivemesh {pattern}"']\n""")
    tested = call_here(tmp_path, "--json", "rule", "test", "Bash", f"hivemesh {line}")
    assert json.loads(tested.out)["verdict"] == verdict


@pytest.mark.parametrize("word", ["session pause", "task cancel"])
def test_two_words_in_quotes_are_no_command_since_no_rule_would_match_them(tmp_path, word):
    assert call_here(tmp_path, word, "api").code == 2
