"""A third machine is paired by the command, with a no to each question. ``test_fleet_life.py`` has the yeses."""

from __future__ import annotations

from tests.lan.fleet_life import exchange_digits
from tests.lan.test_first_day import SLOW_S, answer, begin, find
from tests.manual.machines import Machine, open_machines
from tests.process.nodes import until
from tests.support.fakes.agents import needs

pytestmark = needs("claude", "tmux")


def item_id(machine: Machine, text: str) -> str:
    def look() -> list[str]:
        return [item["id"] for item in machine.ask("inbox") if text in item["command"] and item["can_answer"]]

    return str(until(f"{machine.name} can answer {text}", look, SLOW_S)[0])


def speakers(machine: Machine) -> set[str]:
    return {row["name"] for row in machine.ask("machine.trust")["machines"] if row["sessions"] == "yes"}


def test_the_command_asks_about_each_right_and_each_no_holds() -> None:
    with open_machines() as machines:
        fleet = [machines[name] for name in ("laptop", "mini", "studio")]
        for machine in fleet:
            machine.sh("hivemesh up -d --runs off")
        laptop, mini, third = fleet
        mini.join(laptop)
        here, there = (begin(machine, "hivemesh", "machine", "pair") for machine in (laptop, third))
        exchange_digits(here, there, chooses=True)
        for window in (here, there):
            for question in ("run commands", "open terminals", "answer agents"):
                answer(window, rf"On this machine, may [^?]*{question}[^?]*\? \[y/N\]$", "")
        answer(here, r"remove machines too\? \[y/N\]", "")
        answer(there, r"May mini .* phones.*\[y/N\]", "n")
        for window in (here, there):
            find(window, "exit=0=")
        mini.sh(f"hivemesh deny {item_id(mini, 'has joined')}")
        assert [speakers(machine) for machine in fleet] == [set(), set(), set()]
