"""Dialogs in pictures of Claude Code 2.1.357 and Codex 0.177.3, and the keys that answer them."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from mesh.base.errors import Refused
from node.terminals.dialogs import choose
from node.terminals.picture.dialog import Dialog, find_dialog

RULE, DASHED = "\u2500" * 40, "\u254c" * 40
TRUST = f"""
{RULE}
 Trust this folder?

 \u276f No, exit
   Yes, I trust this folder

 enter to confirm \u00b7 esc to cancel"""
PERMISSION = f"""\u276f DO touch made
{RULE}
 Bash command
{DASHED}
 rm -r shop
 {RULE}
 \u276f 1. Nothing
{DASHED}
 Do you want to proceed?
   1. Yes
 \u276f 2. Yes, and always allow access to
      /shop from this project
   3. No

 tab to amend \u00b7 esc to cancel"""
CODEX = """\u203a a prompt
  of two lines

    \u25b8 Running touch made

  Would you like to run the following command?

  $ rm -r shop


  touch made

\u203a 1. Yes, proceed (y)
  2. No  Tell Codex what to do

  Press enter to confirm or esc to cancel"""


def read(picture: str, cursor_y: int = 0, *, visible: bool = False) -> Dialog | None:
    return find_dialog(picture.split("\n"), cursor_y, cursor_visible=visible)


def test_a_menu_without_numbers_is_the_same_dialog_whichever_choice_is_selected() -> None:
    first, second = read(TRUST, 4), read(TRUST.replace("\u276f No", "  No").replace("  Yes", "\u276f Yes"), 5)
    assert first == second == Dialog("Trust this folder?", ("No, exit", "Yes, I trust this folder"))
    assert [one.selected for one in (first, second) if one] == [0, 1]


def test_a_command_neither_hides_its_start_nor_adds_a_choice() -> None:
    claude, codex = read(PERMISSION, 10), read(CODEX, 12)
    assert claude is not None
    assert codex is not None
    assert claude.choices == ("Yes", "Yes, and always allow access to /shop from this project", "No")
    assert (claude.selected, claude.headline) == (1, "Do you want to proceed?")
    assert "rm -r shop" in claude.text
    assert codex.text == "Would you like to run the following command?\n\n$ rm -r shop\n\ntouch made"
    assert codex.choices == ("Yes, proceed (y)", "No: Tell Codex what to do")
    assert Dialog("a\n  - 2. No", ("Yes",)).shown() == "a\n   - 2. No\n  - 1. Yes"


@pytest.mark.parametrize(("mark", "visible"), [("\u276f", False), ("\u203a", True)])
def test_a_dialog_that_is_quoted_or_typed_is_none(mark: str, visible: bool) -> None:
    picture = f"{TRUST}\n{RULE}\n{mark} 1. one\n  2. esc to cancel\n{RULE}\n  ? for shortcuts"
    assert read(picture, 10, visible=visible) is None
    assert read("") is None


def test_a_dialog_without_a_menu_has_only_its_text() -> None:
    assert read(f"{RULE}\n Paste the code\n\n Press Enter to continue") == Dialog("Paste the code")


@pytest.mark.parametrize(
    ("words", "index"),
    [("2", 1), ("2. Yes, and", 1), ("yes", 0), ("n", 2), ("y", None), ("1. No", None), ("4", None), (" ", None)],
)
def test_words_name_exactly_one_choice(words: str, index: int | None) -> None:
    assert Dialog("Go?", ("Yes", "Yes, and always", "No")).choice(words) == index


async def test_enter_is_not_pressed_once_another_dialog_stands(monkeypatch: pytest.MonkeyPatch) -> None:
    seen, typed = Dialog("ls?", ("No", "Yes")), []
    pictures = iter([seen, Dialog("rm?", seen.choices, 1)])

    async def read_next(pane: object) -> Dialog:
        return next(pictures)

    async def note(pane: object, keyboard: object, keys: bytes) -> None:
        typed.append(keys)

    monkeypatch.setattr(choose, "read_dialog", read_next)
    monkeypatch.setattr(choose, "type_keys", note)
    terminal: Any = SimpleNamespace(prompt_ms=None)
    with pytest.raises(Refused, match="no longer shows"):
        await choose.choose(terminal, terminal, seen, 1)
    assert typed == [b"\x1b[B"]


def framed(*lines: str) -> list[str]:
    """Draw a dialog as Gemini CLI 0.72.0 and Copilot CLI 1.0.102 do."""
    return [f"\u256d{RULE}\u256e", *(f"\u2502 {line:38} \u2502" for line in lines), f"\u2570{RULE}\u256f"]


def test_a_framed_menu_counts_only_while_it_alone_takes_the_keys():
    def found(*lines: str) -> Dialog | None:
        return find_dialog(lines, 0, cursor_visible=False)

    menu = framed("? Shell", *framed("\u25cf 1. rm"), "Allow?", "", "  1. Yes, in", "     shop", "\u25cf 2. No")
    dialog = found(*menu, "")
    assert dialog == Dialog("Shell\n \u25cf 1. rm\nAllow?", ("Yes, in shop", "No"))
    assert dialog.selected == 1
    assert found(*menu, " > Type your message") is None
    both = found(*menu, *framed("Trust?", "\u25cf 1. Yes", "  2. No"))
    assert both is not None
    assert both.choices == (), "Gemini CLI gives Enter to the upper one"
