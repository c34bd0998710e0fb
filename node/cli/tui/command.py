"""``fleet tui``: shows the whole fleet on one screen."""

from __future__ import annotations

import argparse
import gc
import os
import sys
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from mesh.base.errors import Usage
from mesh.base.quantities import parse_duration_s
from node.base import replies
from node.cli.client import NodeError
from node.cli.commands.fleet.command import FOCUSES
from node.cli.commands.fleet.report import show_on_return
from node.cli.console import Console, age, shown, size
from node.cli.shared.sessions.fleet_table import STATUSES

if TYPE_CHECKING:
    from node.cli.tui.recorder import Recorder

_SAVE_TITLE, _RESTORE_TITLE = b"\x1b[22;2t", b"\x1b[23;2t"


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``fleet tui``."""
    parser.add_argument("id", metavar="ID", nargs="?", help="begin in this terminal, or on the page of this JOB[/STEP]")
    parser.add_argument(
        "--keys",
        metavar="TOOL",
        choices=("hivemesh", "anthrex", "claudectl"),
        default="hivemesh",
        help="the keys of anthrex or claudectl, where they differ",
    )
    parser.add_argument(
        "--state",
        dest="status",
        metavar="S",
        type=str.lower,
        choices=STATUSES,
        help="begin with only the sessions of this status, as in fleet",
    )
    parser.add_argument(
        "--focus",
        metavar="F",
        type=str.lower,
        choices=FOCUSES,
        help="begin with only those that stand out, as in fleet",
    )
    parser.add_argument("--search", metavar="TEXT", default="", help="begin with only those that contain these words")
    parser.add_argument("--record", metavar="OUT", help="record the screen until you leave it, as .gif, .svg or .cast")
    parser.add_argument("--duration", metavar="TIME", help="with --record: leave after this time, such as 30s")
    parser.set_defaults(act=_tui)


def _tui(arguments: argparse.Namespace, console: Console) -> int:
    filters = arguments.status, arguments.focus, shown(arguments.search)
    if arguments.record is None:
        if arguments.duration is not None:
            raise Usage("--duration is the length of a recording; add --record demo.gif")
        return run_tui(console, arguments.id, arguments.keys, filters=filters)
    from node.cli.commands.session.record.output import animation_encoder, confirm_target, write_file
    from node.cli.tui.recorder import FRAMES_MAX, Recorder

    encode_animation, recorder = (
        animation_encoder(arguments.record),
        Recorder(None if arguments.duration is None else parse_duration_s(arguments.duration)),
    )
    confirm_target(console, arguments.record)
    code = run_tui(console, arguments.id, arguments.keys, recorder, filters)
    if (animation := recorder.animation()) is None:
        raise Usage("nothing was recorded: the screen was left before its first picture")
    written = write_file(arguments.record, encode_animation(animation))
    console.text(
        f"wrote {shown(arguments.record)}: {age(animation.length_ms / 1000)}, {size(written)}B"
        + f", only the first {FRAMES_MAX} pictures" * recorder.is_full
    )
    console.flush()
    console.note("recognised secrets are blanked; look at it before you share it")
    return code


def _job_subject(console: Console, named: str) -> dict[str, Any] | None:
    """Look ``JOB[/STEP]`` up; None if no job has this id.

    Raises:
        Usage: The job has no such step.
    """
    job, _, step = named.partition("/")
    try:
        found = console.call(replies.JOB_SHOW, {"job": job})
    except NodeError:
        return None
    if step and all(one["step"] != step for one in found["steps"]):
        raise Usage(f"this job has no step {step[:64]!r}", hint=f"hivemesh job show {job}")
    return {"job": found["job"], "step": step}


def _first_pane(console: Console, named: str) -> tuple[str, dict[str, Any]]:
    try:
        found: Any = console.call("terminal.screen", {"terminal": named})
    except NodeError as error:
        if error.kind == "unknown_terminal" and (subject := _job_subject(console, named)):
            return "job", subject
        raise
    return "terminal", {"terminal": found["terminal"]}


def has_full_screen(console: Console) -> bool:
    """Tell whether this command has a terminal that can show the full screen."""
    return console.on_terminal and console.may_ask() and console.environ.get("TERM") != "dumb"


def run_tui(
    console: Console,
    named: str | None = None,
    key_table: str = "hivemesh",
    recorder: Recorder | None = None,
    filters: tuple[str | None, str | None, str] = (None, None, ""),
    *,
    looks_nearby: bool = False,
    greeting: str = "",
) -> int:
    """Show the screen until the user leaves it, at first with a named terminal or job, and filtered by status, focus
    and search. With ``looks_nearby`` it offers machines on the LAN; ``greeting`` is its first notice.

    Raises:
        Usage: There is no terminal, or the settings are invalid.
        NotRunning: No node runs on this home.
    """
    if not has_full_screen(console):
        raise Usage("the TUI needs a terminal", hint="for scripts: hivemesh fleet --watch --json")
    from concurrent.futures import ThreadPoolExecutor

    from node.cli.tui.options import read_options
    from node.cli.tui.state import read_state

    options = partial(
        read_options,
        console.home.config_file,
        console.environ,
        _of_anthrex(console) if key_table == "anthrex" else None,
        "C-]" * (key_table == "claudectl"),
    )
    options()
    first = None if named is None else _first_pane(console, named)
    if show_on_return(console):
        console.line("Press Enter to open the TUI.")
        console.flush()
        sys.stdin.buffer.readline()
    # Collections during the imports find nothing and delay the first picture; later ones need not look at the modules.
    gc.disable()
    with ThreadPoolExecutor(1) as pool:
        state = pool.submit(read_state, console.home)  # The node answers while Textual is loaded.
        from node.cli.tui.app import FleetApp
        from node.cli.tui.client import NodeClient
        from node.cli.tui.input_parser import use_input_parser
        from node.cli.tui.keys import TABLES

    use_input_parser()
    app = FleetApp(NodeClient(console.home), state.result(), options, _current_folder())
    app.key_table, app.first = TABLES[key_table], first
    app.view.status, app.view.focus, app.view.search = filters
    app.looks_nearby, app.greeting = looks_nearby, greeting
    if recorder:
        recorder.take_first_picture(app)
    gc.freeze()
    gc.enable()
    os.write(2, _SAVE_TITLE)
    try:
        app.run(auto_pilot=recorder.watch if recorder else None)
    finally:
        with suppress(OSError):
            os.write(2, _RESTORE_TITLE)
    if (app.wants_pairing or app.wants_phone) and not recorder:
        from node.cli.commands.dashboard.phone import pair_for_screen
        from node.cli.commands.machine.pair import pair_with_rights

        console.yes = False  # It must not answer the questions about rights.
        outcome = pair_for_screen(console) if app.wants_phone else pair_with_rights(console, app.offered)
        return run_tui(console, None, key_table, filters=filters, looks_nearby=looks_nearby, greeting=outcome)
    return app.return_code or 0


def _of_anthrex(console: Console) -> dict[str, object]:
    """Read the settings of the file that ``ANTHREX_CONFIG`` names."""
    if not console.environ.get("ANTHREX_CONFIG"):
        return {}
    from node.base.config.settings import parse_setting
    from node.cli.compat.anthrex_environment import config_settings

    return {key: parse_setting(key, text) for key, text in config_settings(console, is_silent=True).items()}


def _current_folder() -> str:
    try:
        return os.getcwd()
    except OSError:
        return os.path.expanduser("~")
