"""``report`` over two real nodes."""

from __future__ import annotations

import pytest

from tests.features.limits.test_report import heard, night
from tests.process.nodes import open_network, until
from tests.process.terminals import ask, needs_tmux
from tests.process.tui import open_window


@needs_tmux
@pytest.mark.parametrize("words", [(), ("fleet", "tui")])
def test_the_report_is_shown_once_after_an_absence(tmp_path, words):
    with open_network(tmp_path) as network:
        laptop, mini, shop = night(network)
        mini.run("config", "add", "policy", "ask role=member", "--yes")
        laptop.run("run", "mini", "--detach", "--", "echo", "please", cwd=shop)
        until("it asks", lambda: ask(laptop, "inbox"))
        with open_window(laptop, laptop.words(*words), (80, 40)) as window:
            window.shows("Done (1)", "1 file changed", "Stopped (1)", "Spent: $0.00")
            assert "apply" in window.text().replace("\n", ""), "the line breaks where the length of the home has it"
            assert -1 < window.text().find("Waits for you (1)") < window.text().find("Done (1)")
            window.shows("Press Enter")
            window.keys("Enter")
            until("the full screen is there", lambda: window.fact("alternate_on") == "1")
        since = heard(laptop)["from"]
        laptop.end()
        assert ask(mini, "report", on_return=True) is None
        laptop.up(listen=laptop.facts["listen"][0])
        assert ask(laptop, "report", on_return=True) is None
        assert heard(mini)["from"] == laptop.ask("fleet", "report")["from"] == since
        assert "there: hivemesh apply" in mini.run("fleet", "report", "--since", "8h").out
        assert "away" in laptop.fault("fleet", "report", "--since", "soon", code=2)["hint"]
        assert "future" in laptop.fault("fleet", "report", "--since", "2999-01-01", code=2)["message"]
