"""Mail, roles and claims in the pane of ``tui``, in ``stats`` and in the metrics, with light sessions on two nodes."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from node.cli.tui.client import NodeClient
from node.cli.tui.panes.mail import MailPane
from tests.process.coordination import Fleet, home_of, open_fleet, operate
from tests.process.nodes import repository, until
from tests.support.fakes.pane_host import hosting, in_asyncio


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("screens"), "laptop", "mini") as found:
        yield found


@in_asyncio
async def test_the_pane_shows_and_changes_mail_roles_and_claims_of_another_machine(fleet: Fleet):
    laptop, mini = fleet.nodes
    shop = repository(mini)
    planner, impl = fleet.session(mini, shop, role="planner"), fleet.session(mini, shop, role="impl")
    sent = planner.call("mail.send", to="impl", text="review [red]this[/]\nstate  done")
    impl.call("claim.take", paths=["a.txt"], why="tax")
    async with hosting(MailPane(NodeClient(home_of(laptop)))) as host:
        await host.sees("mail from planner on mini to impl", "\n   review [red]this[/]", "\n   state  done", "▌arrived")
        assert operate(mini, "mail.show", message=sent["message"])["state"] == "arrived"
        await host.press("x", "y")
        await host.until("it is done", lambda: operate(mini, "mail.show", message=sent["message"])["state"] == "done")
        await host.press("tab")
        await host.sees("impl@shop", "planner@shop", "working")
        await host.press("i", *"hello", "enter")
        await host.told("your message to impl")
        await host.until(
            "it has arrived",
            lambda: [one["text"] for one in impl.call("mail.read", peek=True)["messages"]] == ["hello"],
        )
        await host.press("j", "x", "y")
        await host.until("the role is free", lambda: planner.call("role.show")["role"] is None)
        await host.press("tab")
        await host.sees("soft claim of impl on mini", "a.txt", "   tax")
        await host.press("x", "y")
        await host.sees("No claims")


def test_stats_and_metrics_count_mail_claims_and_roles(fleet: Fleet):
    laptop = fleet.nodes[0]
    session = fleet.session(laptop, repository(laptop, "counted"), role="counter")
    session.call("mail.send", to="absent@counted", text="one")
    session.call("claim.take", paths=["a.txt"])
    found = until(
        "all is in the journal",
        lambda: (found := laptop.ask("mail", "stats", "--project", "counted"))["claims"]["taken"] and found,
    )
    assert (found["mail"]["sent"], found["mail"]["shown"], found["roles"]["bound"]) == (1, 0, 1)
    assert "mail        1 sent\n" in session.run("mail", "stats").out
    samples = dict(
        line.rsplit(" ", 1) for line in laptop.run("self", "metrics").out.splitlines() if not line.startswith("#")
    )
    assert [float(samples[name]) for name in ('hivemesh_roles{where="here"}', "hivemesh_soft_claims")] == [1, 1]
    assert float(samples["hivemesh_mail_unread"]) >= 1
