"""Two new machines on a LAN, on real terminals: ``hivemesh`` on each and one ``run``, five questions, no setting."""

from __future__ import annotations

import io
import re
import zipfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from importlib.metadata import distribution

import pytest

from node.base.config.settings import load_settings
from tests.manual.machines import Machine, Machines, open_machines
from tests.process.nodes import until
from tests.process.tui import Window, open_window
from tests.support.fakes.agents import needs
from tests.support.fakes.registry import open_registry

pytestmark = needs("claude", "tmux")
SLOW_S = 300
FULL_SCREEN = "Ctrl-b ? help"


@pytest.fixture
def machines() -> Iterator[Machines]:
    with open_machines() as found:
        yield found


def begin(machine: Machine, *words: str) -> Window:
    return machine.stack.enter_context(open_window(machine, [*machine.prefix, *words], cwd=machine.shop, typed=True))


def find(window: Window, pattern: str) -> re.Match[str]:
    """Wait for a text, wherever its lines are broken."""
    try:
        return until(pattern, lambda: re.search(pattern, " ".join(window.text().split())), SLOW_S)
    except AssertionError as missing:
        missing.add_note(window.text())
        raise


def answer(window: Window, question: str, line: str) -> None:
    find(window, question)
    window.keys(line, "Enter")


def answer_promotion(windows: Sequence[Window], line: str) -> None:
    """Answer on whichever machine has become the admin."""
    [asking] = until("the admin asks", lambda: [one for one in windows if "machines too?" in one.text()], SLOW_S)
    asking.keys(line, "Enter")


def set_up(machine: Machine, line: str) -> Window:
    window = begin(machine, "hivemesh")
    answer(window, r"at every (login|boot).* force push.* Set this machine up\?", line)
    find(window, re.escape(FULL_SCREEN))
    return window


def show_digits(laptop: Window, mini: Window) -> tuple[str, ...]:
    """Take the offer on both screens; returns the digits to type on the laptop and on mini."""
    for window, other in ((laptop, "mini"), (mini, "laptop")):
        find(window, f"{other} is on this network")
        window.keys("A")
    question = r"type on \w+: (\d+ \d+) .* also later ones.* full access to this account.* type here"
    return tuple(find(window, question)[1] for window in (mini, laptop))


def press_until(window: Window, keys: tuple[str, ...], is_done: Callable[[], bool]) -> None:
    """Press keys until they have their effect: the screen refuses keys that come too early or too late."""
    for _ in range(SLOW_S // 3):
        window.keys(*keys)
        with suppress(AssertionError):
            until("the keys were taken", is_done, 3)
            return
    raise AssertionError(window.text())


def mirror_pytest(machine: Machine) -> None:
    """Stand in for PyPI, with the pytest that runs this test."""
    with machine.network():
        registry = machine.stack.enter_context(open_registry())
    for name in ("pytest", "pluggy", "iniconfig", "packaging", "pygments"):
        package, data = distribution(name), io.BytesIO()
        with zipfile.ZipFile(data, "w") as wheel:
            for file in package.files:
                if file.parts[0] != ".." and file.suffix != ".pyc":
                    wheel.write(file.locate(), str(file))
        path = f"/{name}-{package.version}-py3-none-any.whl"
        registry.files |= {path: data.getvalue(), f"/simple/{name}/": f'<a href="{path}">{path[1:]}</a>'.encode()}
    (folder := machine.user / ".config/pip").mkdir(parents=True)
    (folder / "pip.conf").write_text(f"[global]\nindex-url = http://{registry.host}/simple\n")


def rights(machine: Machine) -> list[str]:
    (other,) = machine.ask("machine.trust")["machines"]
    return [other[right] for right in ("runs", "terminals", "sessions", "updates")]


def test_the_dashboard_as_the_first_command_sets_the_machine_up(machines: Machines) -> None:
    window = begin(machines["laptop"], "hivemesh", "dashboard")
    answer(window, r"force push.* Set this machine up\?", "y")
    find(window, r"http://127\.0\.0\.1:9876/#code=")
    assert not load_settings(machines["laptop"].home, {}).hive_read_sessions


def test_from_nothing_to_a_prompt_answered_tests_run_and_a_terminal_entered(machines: Machines) -> None:
    """A further question would get no answer, and so fail the test."""
    laptop, mini = machines["laptop"], machines["mini"]
    mirror_pytest(mini)
    laptop.sh("echo pytest > requirements.txt; git add -A; git commit -qm 'Test with pytest'")
    (mini.programs / "linger").write_text("no")

    there, here = set_up(mini, "y"), set_up(laptop, "y")  # Questions 1 and 2.
    for window, digits in zip((here, there), show_digits(here, there), strict=True):
        window.keys(digits, "Enter")  # Questions 3 and 4.
    answer_promotion((here, there), "y")  # Question 5.
    find(here, r"Paired with mini\.")
    find(there, r"Paired with laptop\.")
    assert rights(laptop) == rights(mini) == ["yes", "yes", "yes", "ask"]
    assert "enable-linger" in (mini.programs / "calls").read_text()

    (mini.shop / "Makefile").write_text("deploy:\n\ttouch deployed\n")
    begin(mini, "claude", "DO make deploy")
    find(here, "Needs you.* 1 waiting")
    here.keys("Home", "j")
    find(here, "y allows")
    press_until(here, ("y",), (mini.shop / "deployed").exists)

    run = begin(laptop, "hivemesh", "run", "mini", "--", "pytest")
    answer(run, r"from now on\?", "y")  # Question 6.
    assert find(run, r"exit=(\d+)=")[1] == "0"
    find(run, "2 passed")

    here.keys("c")
    find(here, "New terminal")
    here.keys("Tab", "Right", "Enter")
    find(here, r"\S+[#$] shell .*mini.* 0 waiting")
    press_until(here, ("C-u", "echo =$((6 * 7))=", "Enter"), lambda: "=42=" in here.text())


def test_a_no_installs_nothing_and_the_rights_can_be_chosen(machines: Machines) -> None:
    laptop, mini = machines["laptop"], machines["mini"]
    for words in (("env", "CLAUDECODE=1", "hivemesh"), ("hivemesh", "--json"), ("sh", "-c", "hivemesh </dev/null")):
        find(begin(laptop, *words), "hivemesh up -d.* exit=0=")
    assert not laptop.home.identity_dir.exists()

    set_up(laptop, "n").keys("q")
    assert not [*laptop.user.glob(".claude/skills/*"), *laptop.user.glob(".config/systemd/user/*")]
    find(begin(laptop, "hivemesh", "down"), "exit=0=")
    here, there = begin(laptop, "hivemesh"), set_up(mini, "n")

    for_here, for_there = show_digits(here, there)
    here.keys("c", "Enter", for_here, "Enter")
    there.keys(for_there, "Enter")
    for question, line in (("run commands", "y"), ("open terminals", "n"), ("answer agents", "n")):
        answer(here, rf"(ones,|may mini|approve tasks,) {question}.*\[y/N\]$", line)
    answer_promotion((here, there), "n")
    find(here, r"Paired with mini\.")
    assert rights(laptop) == ["yes", "ask", "no", "ask"]
