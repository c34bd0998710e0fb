"""``gate decisions|review|insights`` and ``stats`` with the real hook and a real node
(``node.learning.review.session_use``).
"""

import pytest

from tests.features.learning.test_review import answered, answered_by_a_line, ask, here, learn, start_node, transcript
from tests.process.nodes import open_network, repository, until
from tests.process.prompts import Session, answer, reply
from tests.support.fakes.old_lines import WITH_DECISIONS
from tests.support.fakes.screens import Terminal
from tests.support.fakes.transcripts import claude_usage


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with open_network(tmp_path_factory.mktemp("review")) as network:
        yield start_node(network)


def test_one_key_corrects_and_teaches_and_the_gate_asks_again(node):
    session, decision = answered_by_a_line(node, "shop")
    with Terminal(node.words("rule", "review", "--project", "shop"), node.environ, columns=80) as terminal:
        terminal.until("[c] correct to deny")
        terminal.say("c")
        assert terminal.end() == 0
    assert 'ended: allow command="make lint"' in terminal.text
    assert "1 corrected, 0 confirmed" in terminal.text
    assert max(map(len, terminal.text.splitlines())) <= 80
    assert ask(node, "rule review --project shop") == []
    assert [(one["verdict"], one["person"]) for one in ask(node, "rule log --project shop")] == [("allow", "deny")]
    assert [
        (one["positive"], one["negative"]) for one in ask(node, "lesson list --project shop --category permission")
    ] == [(10, 5)]
    assert not ask(node, f"rule review {decision['decision']} deny")["corrected"]
    assert [one["negative"] for one in ask(node, "lesson list --project shop --category permission")] == [5], (
        "it teaches once"
    )
    hook = session.prompt(command="make lint")
    answer(node, session.item(node), "deny")
    assert reply(hook)["behavior"] == "deny"


def test_a_shown_insight_is_not_new_after_a_kill(node):
    learn(node, answered(repository(node, "kept"), "make deploy", 3, yes=False))
    assert "kept" in [row["project"] for row in ask(node, "rule suggest")]
    node.kill()
    node.up()
    assert [row["new"] for row in ask(node, "rule suggest --all") if row["project"] == "kept"] == [False]


def test_the_inbox_mentions_an_insight_after_ten_decisions_until_it_is_shown(tmp_path):
    with open_network(tmp_path) as network:
        node = network.node("laptop").up()
        session = Session(node, repository(node))
        for one in (transcript(session.cwd), transcript(session.cwd)):
            one.reply(usage=claude_usage(170_000, 20_000))
            learn(node, one)
        for _ in range(10):
            reply(session.hook("PreToolUse", command="git push --force"))
        until("the inbox mentions it", lambda: "1 new insight:" in here(node, "inbox").err)
        for line, is_mentioned in (("--insights off", False), ("--insights on", True), ("--insights", False)):
            here(node, f"claudectl --brain {line}")
            assert ("new insight" in here(node, "rule mode").err) == is_mentioned


def test_the_lines_of_claudectl_and_anthrex_run_as_written(node, monkeypatch):
    monkeypatch.chdir(repository(node, "old"))
    lesson = ask(node, "lesson add 'Run the linter first.'")["lesson"]
    for old, new in WITH_DECISIONS.items():
        assert f"runs: hivemesh {new}\n".replace("ID", lesson) in here(node, old.replace("ID", lesson)).err
