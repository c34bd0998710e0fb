"""``gate decisions``, ``gate insights`` and ``stats``, with the real hook."""

import json
import shlex
import statistics
import subprocess
import time
import uuid
from collections import Counter

import pytest

from node.base.journal.store import Entry
from tests.features.fleet import open_network
from tests.process.nodes import Network, Node, repository, until
from tests.process.prompts import Session, answer, proposals, reply, verb
from tests.support.fakes.commands import call_here
from tests.support.fakes.journals import history, write_journal
from tests.support.fakes.transcripts import Claude, claude_usage

DAY_MS = 86_400_000


def start_node(network: Network) -> Node:
    node, start_ms = network.node("laptop"), int(1000 * time.time()) - 40 * DAY_MS
    node.up()
    process = Entry(start_ms, "session.status", {"session": "s3", "pid": 77})
    write_journal(node.home / "journal.db", [process, *history(450, start_ms, DAY_MS // 20)])
    verb(node, "rule.mode", mode="auto")
    return node


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with open_network(tmp_path_factory.mktemp("review")) as network:
        yield start_node(network)


def here(node, line, code=0):
    ran = call_here(node.home, *shlex.split(line), environ={"HOME": str(node.user)})
    assert ran.code == code, ran
    return ran


def ask(node, line):
    return json.loads(here(node, f"--json {line}").out)


def transcript(folder, age_ms=600_000):
    found = Claude(str(uuid.uuid4()), str(folder), at_ms=int(1000 * time.time()) - age_ms)
    found.prompt()
    return found


def learn(node, *transcripts):
    for one in transcripts:
        one.write(node.user / ".claude")
    verb(node, "hive.learn")


def answered(folder, command, count, *, yes=True):
    found = transcript(folder)
    for _ in range(count):
        (found.approved if yes else found.denied)(found.call("Bash", {"command": command}))
    return found


def answered_by_a_line(node, project):
    """Accept the line for ten yeses, and let it answer a prompt; gives the session and the decision."""
    session = Session(node, repository(node, project))
    learn(node, answered(session.cwd, "make lint", 10))
    answer(node, until("a line is proposed", lambda: proposals(node, project))[0], "allow")
    assert reply(session.prompt(command="make lint")) == {"behavior": "allow"}
    return session, until("it has its row", lambda: ask(node, f"rule review --project {project}"))[0]


def test_decisions_are_chosen_by_time_project_session_and_process(node):
    every = ask(node, "rule log --project acme")
    assert len(every) == 450
    assert set(
        [
            "decision",
            "at",
            "session",
            "project",
            "tool",
            "subject",
            "verdict",
            "source",
            "confidence",
            "because",
            "took_ms",
            "person",
            "outcome",
        ]
    ) < set(every[0])
    assert json.loads(here(node, "claudectl --brain-export json --project acme").out) == every
    assert ask(node, "rule log --pid 77") == ask(node, "rule log --session s3") == every[3::5]
    assert ask(node, f"rule log --project acme --since {every[301]['at']}") == every[301:]
    assert ask(node, "rule log --pid 78") == ask(node, "rule log --since 9999-01-01") == []
    assert here(node, "rule log --project acme --export md").out.count("`make part") == 450
    assert here(node, "rule log --project acme").out.count("make part") == 450
    for line in (
        "log --since soon",
        "log --pid 0",
        "log --json --export md",
        "review a",
        "review a deny",
        "review zz deny",
    ):
        here(node, f"rule {line}", 2)


def test_every_number_can_be_counted_from_the_decisions(node):
    def share(part, whole):
        return round(100 * sum(part) / len(whole), 1)

    rows, answers = ask(node, "rule log --project acme"), ("allow", "deny")
    auto = [row for row in rows if row["verdict"] in answers]
    pairs = [(row["verdict"] if row["verdict"] in answers else row["advice"], row["person"]) for row in rows]
    judged = [pair for pair in pairs if set(pair) <= set(answers)]
    wrong = [gate != person for gate, person in judged]
    before, now = wrong[: len(wrong) // 2], wrong[len(wrong) // 2 :]
    stopped = Counter(
        row["because"][0]["id"]
        for row in rows
        if row["source"] and "deny" in (row["verdict"], row["answered"]) and row["person"] != "allow"
    )
    median_ms, spared = (
        statistics.median(row["answer_ms"] for row in rows if row["answered"]),
        sum(row["prompt"] for row in auto),
    )
    counts = {
        "decisions": 450,
        "auto": len(auto),
        "auto_pct": share([len(auto)], rows),
        "judged": len(judged),
        "right": wrong.count(False),
    }
    counts |= {
        "wrong_allows": judged.count(answers),
        "wrong_denies": judged.count(answers[::-1]),
        "accuracy_pct": share([counts["right"]], wrong),
    }
    assert ask(node, "rule stats impact --project acme") == counts | {
        "coverage": {
            "all_pct": share((row["source"] is not None for row in rows), rows),
            "rules_pct": share((row["source"] in ("rule", "repository", "danger") for row in rows), rows),
        },
        "stopped": {"critical": stopped["force-push"], "high": stopped["publish"] + stopped["rules:1"]},
        "prompts_answered": spared,
        "median_answer_ms": median_ms,
        "saved_s": round(spared * median_ms / 1000),
        "corrections": {"now_pct": share(now, now), "before_pct": share(before, before)},
    }
    accuracy, weeks = (
        ask(node, "rule stats accuracy --project acme"),
        ask(node, "rule stats learning --project acme")["weeks"],
    )
    assert accuracy["tools"] == [{"tool": "Bash"} | counts]
    assert {row["source"]: row["decisions"] for row in accuracy["sources"]} == Counter(row["source"] for row in rows)
    assert {week["week"]: week["decisions"] for week in weeks} == Counter(
        max(w["week"] for w in weeks if w["week"] < row["at"]) for row in rows
    )
    card = here(node, "rule stats impact --project acme").out
    assert ({len(line) for line in card.splitlines()}, f"{len(auto)}/450" in card) == ({62}, True)
    assert all(
        len(line) <= 80
        for view in ("learning", "accuracy")
        for line in here(node, f"rule stats {view}").out.splitlines()
    )


def test_each_kind_of_insight_is_shown_once_and_its_command_mends_it(node):
    session, decision = answered_by_a_line(node, "blog")
    assert ask(node, f"rule review {decision['decision'][:12]} deny")["corrected"]
    here(node, """rule add 'allow command="make dist" project=blog'""")
    reply(session.hook("PreToolUse", command="make dist"))
    (ruled,) = until("it has its row", lambda: ask(node, "rule review --project blog"))
    assert "your rule still decides" in here(node, f"rule review {ruled['decision']} deny").out
    old, first, second = transcript(session.cwd, 9 * DAY_MS), transcript(session.cwd), transcript(session.cwd, 0)
    old.reply(usage=claude_usage(100_000, 100))
    for one, test in ((first, "thrice"), (first, "thrice"), (second, "thrice"), (first, "twice"), (second, "twice")):
        one.result(
            one.call("Bash", {"command": "pytest"}),
            f"Exit code 1\nFAILED tests/test_a.py::test_{test} - assert 0",
            failed=True,
        )
    for one in (first, second):
        one.reply(usage=claude_usage(170_000, 20_000))
    awkward, wiki = './ship "it\'s; hivemesh up"', Session(node, repository(node, "wiki"))
    learn(node, old, first, second, answered(wiki.cwd, "make docs", 10), answered(wiki.cwd, awkward, 3, yes=False))
    until("the full context has its row", lambda: "session.context" in here(node, "self events").out)
    second.reply(usage=claude_usage(9_000, 100))
    learn(node, second)

    def insights(options=""):
        return [
            row
            for row in ask(node, f"rule suggest --home {node.home} {options}")
            if row["project"] in (None, "blog", "wiki")
        ]

    found = insights()
    kinds = ["accuracy_gap", "accuracy_gap", "context_blowout", "cost_trend", "error_loop", "friction", "missing_rule"]
    assert sorted(row["kind"] for row in found) == kinds
    assert insights() == []
    assert sorted(row["insight"] for row in insights("--all")) == sorted(row["insight"] for row in found)
    printed = here(node, f"rule suggest --all --home {node.home}").out
    for row in found:
        assert f"    {row['command']}\n" in printed
        words = subprocess.check_output(
            ["sh", "-c", f"""hivemesh() {{ printf '%s\\n' "$@"; }}; {row["command"]}"""], text=True, cwd=node.user
        )
        here(node, shlex.join(["--yes", *words.splitlines()]))
    assert [row["kind"] for row in insights("--all")] == ["error_loop"]
    assert "test_thrice" not in here(node, "lesson list --prompt --project blog").out
    assert [reply(wiki.hook("PreToolUse", command=line))["permissionDecision"] for line in (awkward, "make docs")] == [
        "deny",
        "allow",
    ]


def test_what_is_forgotten_leaves_the_journal_and_its_decisions_still_count(node):
    session = Session(node, repository(node, "site"))
    calls = [
        ("Bash", {"command": f"cd {session.cwd} && make zebra"}),
        ("Write", {"file_path": f"{session.cwd}/zebra/a.py", "content": "x"}),
        ("WebFetch", {"url": "https://zebra.invalid/a", "prompt": "read"}),
        ("Bash", {"command": "make horse"}),
    ]
    for tool, given in calls:
        hook = session.prompt(tool, **given)
        here(
            node,
            f"deny {session.item(node)['id']}"
            + " --reason 'Never feed the zebra in this project.'" * (tool == "Write"),
        )
        reply(hook)
        session.wait_empty(node)
    learn(node)
    lessons = [row["lesson"] for row in ask(node, "lesson list --project site") if "zebra" in str(row)]
    before = ask(node, "rule stats impact --project site")
    assert (len(lessons), before["decisions"]) == (4, 4)
    here(node, f"lesson remove --yes {' '.join(lessons)}")
    assert not [path.name for path in node.home.glob("journal.db*") if b"zebra" in path.read_bytes()]
    assert [row["subject"] for row in ask(node, "rule log --project site")] == [None, None, None, "make horse"]
    assert ask(node, "rule stats impact --project site") == before


def test_an_agent_reviews_nothing_and_reads_no_other_project(node):
    for line in ("rule review a allow", "rule suggest", "rule log --project acme"):
        assert node.fault(*line.split(), code=5, CLAUDECODE="1")["reason"] == "agent_caller"
    assert "acme" not in node.run("rule", "log", code=None, CLAUDECODE="1").out


def test_an_agent_reads_the_decisions_of_its_own_project(node):
    folder = repository(node, "acme")
    (agent := node.user / "claude").symlink_to("/bin/sh")
    other = Session(node, repository(node, "canary"))
    reply(other.hook("PreToolUse", command="git push --force"))
    until("it has its row", lambda: ask(node, "rule log --project canary"))
    for line in ("rule log", "rule stats impact"):
        script = f"(cd ../canary && CLAUDECODE=1 {shlex.join(node.words('--json', *line.split()))}); true"
        assert json.loads(subprocess.check_output([agent, "-c", script], cwd=folder, env=node.environ)) == ask(
            node, f"{line} --project acme"
        )


def test_a_home_that_denies_dangers_hears_once_how_to_deny_no_verify(tmp_path):
    with open_network(tmp_path) as network:
        node = network.node("mini").up()
        assert ask(node, "rule suggest") == []
        here(node, "config set danger deny")
        (insight,) = ask(node, "rule suggest")
        assert ask(node, "rule suggest") == []
        node.run(*shlex.split(insight["command"])[1:])
        assert "deny" in node.run("rule", "test", "Bash", "git commit -n -m fix", code=None).out
        assert ask(node, "rule suggest --all") == []
