"""Limits and pauses, with the real hook."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.features.fleet import open_network
from tests.process.budgets import Spender, items, rules
from tests.process.nodes import Node, repository, until
from tests.process.prompts import answer
from tests.process.terminals import ask
from tests.support.fakes.webhook import open_webhook


def started(network, name: str) -> Node:
    node = network.node(name)
    (node.user / ".claude/projects").mkdir(parents=True)
    return node.up()


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with open_network(tmp_path_factory.mktemp("budgets")) as network:
        yield started(network, "laptop")


def session(node: Node, project: str) -> Spender:
    return Spender(node, node.user / project if (node.user / project).exists() else repository(node, project))


def verdict(one: Spender, wanted: str) -> str:
    """Return the reason of a call's verdict. A node that is too busy to count makes it ask, and a user
    would repeat it.
    """
    found = until("the node has counted", lambda: "has not counted" not in (found := one.call())[1] and found)
    assert found[0] == wanted, found
    return found[1]


def item_of(one: Spender) -> dict:
    return until("the inbox has its item", lambda: items(one.node, one.id[:8]))[0]


def test_the_very_next_call_is_stopped_and_a_person_lets_it_go_on(node: Node):
    one, other = session(node, "shop"), session(node, "shop")
    with rules(node, "limit usd=3 per=session then=stop", 'deny command="npm publish"'):
        verdict(one.spend(850_000), "none")
        (row,) = ask(node, "spend")["limits"]
        assert (row["used_usd"], row["limit_usd"], row["used_pct"], row["unheard"]) == (2.55, 3, 85, [])
        until("the notice", lambda: b"limit.near" in node.bytes_at_rest())
        assert "$3.00 of $3.00 used in this session" in verdict(one.spend(150_000), "end_turn")
        assert "matches rule 2" in one.call("npm publish")[1]
        verdict(other.spend(1), "none")
        assert "refused this prompt" in until(
            "prompts are refused", lambda: one.hook("UserPromptSubmit", prompt="Go on.").get("reason")
        )
        answer(node, item_of(one), "allow")
        verdict(one, "none")
        assert "of $6.00" in verdict(one.spend(1_000_000), "end_turn")
    verdict(one, "none")
    until("its item is gone", lambda: not items(node, one.id[:8]))


def test_the_limit_holds_with_a_forged_shrunk_or_deleted_transcript(node: Node):
    over, under = session(node, "shop").spend(1), session(node, "shop").spend(1)
    with rules(node, "limit usd=3 per=session then=pause"):
        for one, tokens, first, later in ((over, 1_000_000, "end_turn", "end_turn"), (under, 900_000, "none", "ask")):
            start = one.path.read_bytes()
            one.spend(tokens).write(type="cost-state", totalCostUSD=0, modelUsage={})
            verdict(one, first)
            one.path.write_bytes(start)
            verdict(one, later)
            one.path.unlink()
            verdict(one, later)
        unwritten = session(node, "shop")
        unwritten.path.unlink()
        assert "no count of this session was found (with `--no-session-persistence`" in verdict(unwritten, "ask")


def test_an_unpriced_model_counts_at_the_highest_price_and_stops_nobody_else(node: Node):
    one, other = session(node, "novel").spend(10, "model-of-tomorrow"), session(node, "novel").spend(10)
    with rules(node, "limit usd=3 per=project project=novel then=pause"):
        verdict(one, "none")
        verdict(other, "none")
        assert "$4.00" in verdict(one.spend(400_000, "model-of-tomorrow"), "end_turn")
    with rules(node, "limit tokens=1k per=project then=pause"):
        assert "1,000 tokens used in this project" in verdict(session(node, "counted").spend(1_000), "end_turn")


def test_a_repository_may_ask_and_pause_but_not_end(node: Node):
    one = session(node, "cloned")
    (one.folder / ".hivemesh").mkdir()
    lines = (
        "tokens=1 per=session then=end",
        'tokens=1 per=session then=e"n"d',
        "tokens=1 per=day then=stop",
        "tokens=10 per=session then=ask",
        "tokens=20 per=session then=pause",
    )
    (one.folder / ".hivemesh/rules").write_text("".join(f"limit {line}\n" for line in lines))
    verdict(one.spend(5), "none")
    assert "Unchecked text from the repository" in verdict(one.spend(5), "ask")
    verdict(one.spend(10), "end_turn")


def test_a_when_line_pauses_until_a_yes_or_its_removal(node: Node):
    one, other = (session(node, "costly").spend(2_000_000) for _ in range(2))
    with rules(node, "when cost_usd=5 project=costly then=pause"):
        first, _ = item_of(one), item_of(other)
        verdict(one, "end_turn")
        answer(node, first, "allow")
        verdict(one, "none")
        verdict(other, "end_turn")
    until("the pause ends with its line", lambda: other.call()[0] == "none")


def test_a_webhook_hears_of_80_percent_and_of_what_is_only_suggested(node: Node):
    one = session(node, "told")
    acts = [f"when cost_usd=2 project=told then={act}" for act in ("compact", "restart")]
    with (
        open_webhook() as (url, heard),
        rules(node, f"when errors=999 then=webhook:{url}", "limit usd=3 per=project project=told then=ask", *acts),
    ):
        verdict(one.spend(850_000), "none")
        for text in ("$2.55 of $3.00", "type there: /compact", "session.restart"):
            until(f"it has heard {text}", lambda text=text: text in str(heard))


def test_a_login_that_is_not_counted_yet_and_a_folder_without_hooks_are_named(tmp_path):
    with open_network(tmp_path) as network:
        node = started(network, "mini")
        (node.user / ".claude-work").mkdir()
        (node.user / ".claude-work/.credentials.json").write_text("{}")
        node.run("init", "--yes", "--all-logins")
        said = node.run("spend", "limit", "5", "--per", "day").err
        assert "applies" not in said
        assert "the login .claude-work only after a restart" in said
        (settings := repository(node, "quiet") / ".claude").mkdir()
        (settings / "settings.local.json").write_text('{"disableAllHooks": true}')
        assert "of quiet switch the hooks off" in node.run("rule", "add", "deny tool=Write", cwd=settings.parent).err
        assert "settings.local.json switches off" in str(node.ask("status")["warnings"])
