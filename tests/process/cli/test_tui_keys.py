"""The keys and the mouse that claudectl and anthrex name, pressed in a real terminal on real nodes."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.process.cli.test_tui import Fleet, open_fleet
from tests.process.nodes import git, until
from tests.process.terminals import ask, enter, needs_tmux, picture, row_of, wait_for
from tests.process.tui import Window, open_window
from tests.support.fakes.agents import needs

pytestmark = needs_tmux
WHEEL_UP, WHEEL_DOWN, RIGHT = 64, 65, 2


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("keys")) as opened:
        yield opened


@pytest.fixture(autouse=True)
def _no_terminal_is_left(fleet: Fleet) -> Iterator[None]:
    yield
    for terminal in ask(fleet.mini, "tasks", terminals=True):
        ask(fleet.mini, "terminal.remove", terminal=terminal["task"])
    until("the laptop lists none", lambda: not any(row["terminal"] for row in ask(fleet.laptop, "fleet", all=True)))


def shell(fleet: Fleet, name: str, **more: object) -> str:
    return str(ask(fleet.mini, "terminal.new", agent="shell", name=name, cwd=str(fleet.shop), **more)["terminal"])


def colours(window: Window) -> str:
    return window.tmux("capture-pane", "-p", "-e")


def test_click_wheel_and_paste(fleet: Fleet):
    shell(fleet, "one")
    mini, two = fleet.mini, shell(fleet, "two")
    with open_window(mini, mini.words("anthrex")) as window:
        enter(mini, two, "seq -f 'line %g.' 200")
        window.click("○ two")
        window.keys("C-b", "s")
        window.shows("line 200.")
        window.mouse(*[(WHEEL_UP, 50, 5, "M")] * 10)
        window.shows("lines back", "line 160.")
        window.mouse(*[(WHEEL_DOWN, 50, 5, "M")] * 20)
        window.hides("lines back")
        enter(mini, two, r"clear; printf '\033[?1049hfull\n'; cat -v")
        window.hides("line 200.")
        window.mouse((WHEEL_UP, 50, 5, "M"))
        window.shows("^[[A")
        window.keys("C-c")
        window.shows("^C")
        enter(mini, two, r"printf '\033[?1000h\033[?1006h\033[?2004hmouse%s\n' 1; cat -v")
        window.shows("mouse1")
        window.mouse((WHEEL_DOWN, 50, 5, "M"))
        window.shows("^[[<65;19;6M")
        window.tmux("set-buffer", "pasted\x1b[200~ text", ";", "paste-buffer", "-p")
        until("the paste has one pair of markers", lambda: "^[[200~pasted text^[[201~" in picture(mini, two))
        window.click("○ one", RIGHT)
        window.shows("one on mini", "type to search")
        window.click("Rename")
        window.keys("C-u", "first", "Enter")
        window.shows("○ first")
        window.click("shop  ")
        window.shows("▸ shop +2")


def test_the_overview_has_the_accent_of_the_settings_also_after_a_change(fleet: Fleet):
    laptop = fleet.laptop
    shell(fleet, "box")
    laptop.run("config", "set", "tui.accent", "#89b4fa")
    with open_window(laptop, ["env", "COLORTERM=truecolor", *laptop.words("fleet", "tui")]) as window:
        window.shows("box")
        window.keys("Home", "C-b", "T", "j")
        window.shows("┨ ○ box", "checkout")
        assert "38;2;137;180;250" in colours(window)
        laptop.run("config", "set", "tui.accent", "green")
        window.keys("C-b", "t")
        window.shows(" fleet ")
        until("the accent has changed", lambda: "38;2;137;180;250" not in colours(window))


def test_a_terminal_is_removed_with_its_work_tree(fleet: Fleet):
    mini, terminal = fleet.mini, shell(fleet, "tree", worktree="gone")
    enter(mini, terminal, "touch unsaved; echo made$((1+1))")
    wait_for(mini, terminal, "made2")
    with open_window(fleet.laptop, fleet.laptop.words("anthrex", "attach", "mini:tree")) as window:
        window.shows("made2", "gone")
        window.keys("C-b", "X", "r", "Enter")
        window.shows("has uncommitted", "y yes")
        assert row_of(mini, terminal)
        window.keys("y")
        window.shows("removed tree on mini", "to get its changes: git fetch")
        window.shows("No sessions yet")
    assert ("[gone]" in git(mini, fleet.shop, "worktree", "list"), "gone" in git(mini, fleet.shop, "branch")) == (
        False,
        True,
    )


@needs("claude")
def test_role_recording_and_mode(fleet: Fleet):
    laptop, mini = fleet.laptop, fleet.mini
    fleet.agents._trust_folder("claude", fleet.shop)
    terminal = ask(
        mini,
        "terminal.new",
        agent="claude",
        name="api",
        cwd=str(fleet.shop),
        prompt="Look.\nDO seq -f needle-%g 42 42\nSAY all is well",
    )["terminal"]
    until("its turn has ended", lambda: row_of(laptop, terminal).get("last_words") == "all is well", 120)
    with open_window(laptop, laptop.words("claudectl")) as window:
        window.shows("api", "Ctrl-] ? help")
        window.keys("C-r", "backend", "Enter")
        window.shows("api on mini is backend")
        window.keys("R")
        window.shows("Record api", "api.gif")
        window.keys("Enter")
        window.shows("wrote")
        assert (laptop.user / "api.gif").read_bytes()[:6] == b"GIF89a"
        window.keys("C-b")
        window.shows("mode of this machine")
        window.keys("3")
        window.shows("mode: auto")
        assert ask(laptop, "rule.mode.show")["mode"] == "auto"
        (mini.user / ".claude/commands").mkdir(exist_ok=True)
        (mini.user / ".claude/commands/ship.md").write_text("Ship it.\n")
        window.keys("q", ".", "skills", "Enter")
        window.shows("commands/ship", "on mini", "hivemesh lesson skills install")
        window.keys("q", "n")
        window.shows("New terminal")
        window.keys("C-c", "q")
        window.ends(0)
