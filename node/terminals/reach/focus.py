"""Brings the window of a process to the front: in tmux, kitty, WezTerm, iTerm2 or the Terminal of macOS.

It runs in the user's command, whose environment says which screen this is. Other programs get numbers and the path of a
terminal device, never a text of a session, and they are looked up on the user's own PATH.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import Any

import trio

from node.base.system.process_table import process_table
from node.base.system.process_terminal import ancestors, is_confined, tty_of
from node.terminals.tmux import Pane, TmuxFailed
from node.terminals.user_tmux import find_user_pane, listener_of

PROGRAM_S = 15.0
"""Longest wait for the control program of a terminal emulator."""
NESTED_MAX = 3
"""Levels of tmux inside tmux that are followed."""
ITERM_SCRIPT = """on run argv
  tell application id "com.googlecode.iterm2"
    repeat with w in windows
      repeat with t in tabs of w
        repeat with s in sessions of t
          if tty of s is item 1 of argv then
            select w
            select t
            select s
            activate
            return "focused"
          end if
        end repeat
      end repeat
    end repeat
  end tell
end run"""
TERMINAL_SCRIPT = """on run argv
  tell application id "com.apple.Terminal"
    repeat with w in windows
      repeat with t in tabs of w
        if tty of t is item 1 of argv then
          set selected tab of w to t
          set index of w to 1
          activate
          return "focused"
        end if
      end repeat
    end repeat
  end tell
end run"""
_CLIENTS = "#{client_activity} #{client_pid} #{session_id} #{client_tty}"
_CLIENT = re.compile(r"^([0-9]{1,19}) ([0-9]{1,9}) (\$[0-9]{1,9}) (/dev/[a-z0-9/]+)$", re.MULTILINE)


async def focus(pid: int, environ: Mapping[str, str], nested: int = 0) -> str:
    """Focus the window of a process, and return the name of the program that has it; empty if it is not on
    this screen.
    """
    if pane := await find_user_pane(pid, environ):
        with suppress(TmuxFailed):
            return "tmux" if nested < NESTED_MAX and await _focus_pane(pane, environ, nested) else ""
        return ""
    tty = tty_of(pid)
    if not tty or environ.get("SSH_CONNECTION"):
        return ""
    for name, attempt in (
        ("kitty", _focus_kitty),
        ("wezterm", _focus_wezterm),
        ("iterm2", partial(_focus_by_script, "iTerm.app", ITERM_SCRIPT)),
        ("terminal", partial(_focus_by_script, "Apple_Terminal", TERMINAL_SCRIPT)),
    ):
        if await attempt(pid, tty, environ):
            return name
    return ""


async def _focus_pane(pane: Pane, environ: Mapping[str, str], nested: int) -> bool:
    """Switch the user's client to a pane if the user is in its server; else focus a client that shows its session."""
    rows = _CLIENT.findall((await pane.tmux.run("list-clients", "-F", _CLIENTS)).decode(errors="replace"))
    address, _, own_session = ("", "", "", *environ.get("TMUX", "").rsplit(",", 2))[-3:]
    inside = bool(address) and listener_of(address) == listener_of(pane.tmux.socket)
    if inside and (own := await find_user_pane(os.getpid(), environ)):
        own_session = own.session[1:]  # The variable is out of date once a window has moved to another session.
    for _, pid, session, tty in sorted(rows, key=lambda row: -int(row[0])):
        if (
            session == f"${own_session}"
            if inside
            else session == pane.session and await focus(int(pid), environ, nested + 1)
        ):
            await pane.tmux.run("switch-client", "-E", "-c", tty, "-t", f"{pane.session}:.{pane.id}")
            return True
    return False


async def _run(environ: Mapping[str, str], name: str, *arguments: str) -> bytes | None:
    """Run one of the user's programs and return its output; None if it is missing or fails."""
    if program := shutil.which(name, path=environ.get("PATH", os.defpath)):
        with suppress(OSError, subprocess.CalledProcessError), trio.move_on_after(PROGRAM_S):
            done = await trio.run_process(
                [program, *arguments],
                stdin=subprocess.DEVNULL,
                capture_stdout=True,
                stderr=subprocess.DEVNULL,
                env=environ,
            )
            return done.stdout
    return None


def _variable(name: str, pid: int, environ: Mapping[str, str]) -> set[str]:
    """Return the values that a variable has for the user and for a process."""
    return {environ.get(name, ""), process_table().variable(pid, name)} - {""}


def objects_untrusted(listing: bytes | None, *keys: str) -> list[dict[str, Any]]:
    """Return the objects of a JSON list, or those of the lists below them, one level for each key."""
    try:
        lists = [json.loads(listing or b"[]")]
    except (ValueError, RecursionError):
        return []
    for key in (*keys, ""):
        found = [one for listed in lists if isinstance(listed, list) for one in listed if isinstance(one, dict)]
        lists = [one.get(key) for one in found]
    return found


def _is_number(value: object) -> bool:
    return type(value) is int and 0 <= value < 1 << 31


async def _focus_kitty(pid: int, tty: str, environ: Mapping[str, str]) -> bool:
    """Ask the kitty above the process by its socket, and else the user's own by the terminal."""
    above = ancestors(pid)
    owners = {
        one: listener_of(one.removeprefix("unix:"))
        for one in _variable("KITTY_LISTEN_ON", pid, environ)
        if one.startswith("unix:")
    }
    ways = [[f"--to={address}"] for address, owner in owners.items() if owner in above and not is_confined(owner)]
    if environ.get("KITTY_WINDOW_ID") and not environ.get("TMUX"):
        ways.append([])
    for way in ways:
        for window in objects_untrusted(await _run(environ, "kitty", "@", *way, "ls"), "tabs", "windows"):
            if _is_number(window.get("id")) and _is_number(window.get("pid")) and tty_of(window["pid"]) == tty:
                return await _run(environ, "kitty", "@", *way, "focus-window", f"--match=id:{window['id']}") is not None
    return False


async def _focus_wezterm(pid: int, tty: str, environ: Mapping[str, str]) -> bool:
    if _variable("WEZTERM_PANE", pid, environ):
        for pane in objects_untrusted(
            await _run(environ, "wezterm", "cli", "--no-auto-start", "list", "--format", "json")
        ):
            if pane.get("tty_name") == tty and _is_number(pane.get("pane_id")):
                return (
                    await _run(
                        environ, "wezterm", "cli", "--no-auto-start", "activate-pane", "--pane-id", str(pane["pane_id"])
                    )
                    is not None
                )
    return False


async def _focus_by_script(program: str, script: str, pid: int, tty: str, environ: Mapping[str, str]) -> bool:
    return (
        program in _variable("TERM_PROGRAM", pid, environ)
        and await _run(environ, "osascript", "-e", script, tty) == b"focused\n"
    )
