"""Three machines on a LAN, paired as the tutorial says, answer and teach each other's agents."""

from __future__ import annotations

from itertools import permutations

from tests.fakes.agents import needs
from tests.lan.test_first_day import FULL_SCREEN, SLOW_S, answer, answer_promotion, begin, find
from tests.manual.machines import Machine, open_machines
from tests.process.nodes import until
from tests.process.tui import Window

pytestmark = needs("claude", "tmux")


def exchange_digits(*windows: Window, chooses: bool = False) -> list[str]:
    """Return the questions that were answered."""
    undecided = list(windows)
    answered = ["digits"] * len(windows)

    def choose() -> bool:
        for window in list(undecided):
            text = " ".join(window.text().split())
            if "type on" in text:
                undecided.remove(window)
            elif "which machine is it" in text:
                answered.append("which machine is it")
                window.keys("Enter")
                undecided.remove(window)
        return not undecided

    until("each machine has chosen the other", choose, SLOW_S)
    digits = [find(window, r"type on \w+: (\d+ \d+) .* type here")[1] for window in windows]
    for window, typed in zip(windows, reversed(digits), strict=True):
        window.keys(*["c", "Enter"] * chooses, typed, "Enter")
    return answered


def pair_on_screens(*machines: Machine) -> list[Window]:
    windows = [begin(machine, "hivemesh") for machine in machines]
    for window in windows:
        find(window, FULL_SCREEN.replace("?", r"\?"))
        window.keys("A")
    exchange_digits(*windows)
    return windows


def close(windows: list[Window]) -> None:
    for window in windows:
        find(window, "Paired with")
        window.keys("q")


def item_id(machine: Machine, text: str) -> str:
    def look() -> list[str]:
        return [item["id"] for item in machine.ask("inbox") if text in item["command"] and item["can_answer"]]

    return str(until(f"{machine.name} can answer {text}", look, SLOW_S)[0])


def speakers(machine: Machine) -> set[str]:
    return {row["name"] for row in machine.ask("trust.show")["machines"] if row["sessions"] == "yes"}


def test_with_a_yes_to_each_question_each_machine_answers_and_teaches_both_others() -> None:
    with open_machines() as machines:
        fleet = [machines[name] for name in ("laptop", "mini", "studio")]
        for machine in fleet:
            machine.sh("hivemesh init --hooks; hivemesh up -d")
        admin, second, third = fleet
        windows = pair_on_screens(admin, second)
        answer_promotion(windows, "n")
        close(windows)
        if "admin" in admin.ask("peers")[0]["roles"]:
            second, admin, third = fleet
        windows = pair_on_screens(admin, third)
        find(windows[0], f"as with ssh; it gets the same on {second.name}")
        answer(windows[1], rf"May {second.name} answer .* phones.*\[y/N\]", "y")
        answer_promotion(windows, "n")
        close(windows)

        for machine in fleet:
            machine.sh(f"hivemesh lesson add 'Count the wombats of {machine.name}'")
        for machine in fleet:
            until(
                f"{machine.name} has all lessons",
                lambda machine=machine: sum(row["in_use"] for row in machine.ask("hive.lessons")) == 3,
                SLOW_S,
            )
            steps = [f"DO mkdir {machine.name}-by-{other.name}" for other in fleet if other is not machine]
            begin(machine, "claude", "\n".join(steps))
        for host, guest in permutations(fleet, 2):
            folder = f"{host.name}-by-{guest.name}"
            guest.sh(f"hivemesh allow {item_id(guest, folder)}")
            until(f"{folder} is made", (host.shop / folder).exists, SLOW_S)
            assert host.agents.models.heard(f"Count the wombats of {guest.name}")


def test_the_command_asks_the_same_and_each_no_holds() -> None:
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
