"""The real agents that have a recipe, started by hand in a terminal: listed, counted, reached and limited."""

import pytest

from node.base.agents.registry import hook_of, names_with
from tests.fakes.agents import needs, open_agent
from tests.fakes.recipes import RECIPES
from tests.process.nodes import open_network, repository, until
from tests.process.prompts import verb

pytestmark = needs("tmux")
READ = [name for name, one in RECIPES.items() if one.program in names_with("sessions")]


@pytest.mark.parametrize("name", READ)
def test_a_session_has_its_status_and_cost_takes_a_message_and_stops_at_its_limit(tmp_path, name):
    agent = RECIPES[name].program
    with open_network(tmp_path) as network, open_agent(node := network.node("mini"), name) as agents:
        node.up()
        node.run("init", "--hooks", "--agent", agent)
        node.run("rule", "add", "limit usd=100 per=session then=stop")
        shop = repository(node)
        agents.environ["COPILOT_ALLOW_ALL"] = "true"  # It also trusts the folder.
        window = agents.terminal(name, shop, *(word for word in RECIPES[name].headless if word.startswith("-")))

        def reaches(**wanted):
            def find():
                return next((row for row in verb(node, "fleet", all=True) if row.items() >= wanted.items()), None)

            return window.until(f"its row has {wanted}", find)

        window.prompt("Tidy up.", "DO touch first", "DO sleep 2", "HOLD first", "SAY all tidy")
        window.until("it has made a call", (shop / "first").exists)
        reaches(status="working")
        agents.models.release("first")
        # The transcript can show the turn's end before its hook has run, which would still take the message.
        row = reaches(status="your_turn", last_words="all tidy", status_source="hook")
        node.run("say", row["session"], "More.\nSAY got it")
        if "Idle" not in hook_of(agent).events:
            window.prompt("Go on.", "SAY going on")
        reaches(status="your_turn", last_words="got it")
        # The last words can come by a hook, before the transcript is read. A reply has 1,000 tokens of input.
        until("all four replies are counted", lambda: verb(node, "spend")["tokens"] >= 4_000)
        until("it counts once", lambda: verb(node, "spend")["tokens"] == sum(reaches()["tokens"].values()) > 0)
        spent, (row,) = verb(node, "spend"), verb(node, "fleet", all=True)
        assert (row["agent"], row["project"], row["health"]) == (agent, "shop", [])
        assert row["cost_usd"] == (None if spent["unpriced"] else pytest.approx(spent["total_usd"], abs=2e-6))
        assert "$0.00" not in node.run("spend").out

        node.run("rule", "add", f"limit tokens={spent['tokens'] + 1} per=session then=stop")
        # Copilot CLI writes its log after 0.1 s without an event. A real model's reply takes longer than that.
        reply_time = ["HOLD second"] if name == "copilot" else []
        window.prompt("Once more.", "DO true", *reply_time, "DO touch second", "SAY over")
        window.until("it is at its limit", lambda: "at_limit" in reaches()["health"])
        agents.models.release("second")
        reaches(status="your_turn")
        assert not (shop / "second").exists()
        window.close()
        assert reaches(status="ended")["health"] == []
