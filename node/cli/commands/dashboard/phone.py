"""``dashboard phone``: pairs a phone with the page, lists, changes and revokes devices, and sets up push."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Collection, Mapping
from shlex import quote
from typing import Any

from mesh.base.errors import MeshError, Refused, Usage
from node.base import replies
from node.cli.console import Console, shown
from node.cli.table import Column, local_time, print_table

URL_CHARS_MAX = 2_048
"""Characters of the URL of ``--push`` that are read from stdin."""
_HEADS = (
    Column("ID"),
    Column("NAME"),
    Column("SAY"),
    Column("MANAGE"),
    Column("ASKED"),
    Column("START"),
    Column("WAY", 3),
    Column("LAST SEEN"),
    Column("FROM", 1),
    Column("UNTIL", 2),
    Column("SPEND"),  # Last, because scripts count the columns.
    Column("EDITS"),
    Column("FULL"),
    Column("CHOOSE", 4),
)
_CONSENTS = {
    "say": "answer questions and write to agents",
    "manage": "end commands, cancel tasks and resume paused work",
    "allow_asked": "allow what only your own ask rules ask about, also through a relay",
    "start": "start agents and continue sessions",
    "spend": "raise a reached limit by its amount (through a relay, once a day)",
    "edits": "let an agent edit without asking, for one session",
    "full": "have agents do anything that your account can; not through a relay",
    "choose": "pick an agent's choices, wait for a quota, and end its own pauses",
}
_CHOICES = {
    "say": "write to agents",
    "edits": "accept all edits",
    "spend": "raise a spending limit",
    "start": "start agents",
    "manage": "cancel and resume",
    "allow_asked": "allow what your rules ask about",
    "choose": "pick choices, wait for a quota, end its own pauses",
    "full": "have full control of the agents",
}
_FULL_CONTROL = "has full control of your agents, and can have them do anything that your account can"
_LAST = ("spend", "edits", "full", "choose")


def _option(right: str) -> str:
    return "--" + right.replace("_", "-")


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``phone``."""
    parser.add_argument("--name", metavar="NAME", help="name of the new device; default: phone")
    for right, words in _CONSENTS.items():
        parser.add_argument(_option(right), action="store_true", help=f"let the new device {words}")
    parser.add_argument("--machine", help="pair with this other machine, or set up its --push")
    parser.add_argument(
        "--via", metavar="RELAY", help="connect through your relay; accepts the certificate authority's terms"
    )
    parser.add_argument("--host", metavar="NAME", help="with --via: the relay's name or address for the phone")
    parser.add_argument(
        "--lan", metavar="INTERFACE", nargs="?", const="", help="connect on the home network; the browser warns once"
    )
    parser.add_argument(
        "--no-wait",
        action="store_true",
        help="do not wait until the code is used; the default if stdout is no terminal",
    )
    parser.add_argument(
        "--push",
        metavar="URL",
        help="notify this ntfy topic of all that enters the inbox; - reads the URL from stdin; off ends it",
    )
    parser.add_argument("--webhook", action="store_true", help="with --push: the URL is a webhook that takes JSON")
    parser.add_argument(
        "--content", action="store_true", help="with --push: include the start of the item's text, redacted"
    )
    parser.set_defaults(act=_pair_or_push)
    inner = parser.add_subparsers()
    inner.add_parser("list").set_defaults(act=_list)
    change = inner.add_parser("set")
    change.add_argument("device", metavar="DEVICE", help="its name, or the start of its id")
    for right, words in _CONSENTS.items():
        change.add_argument(_option(right), choices=("yes", "no"), help=f"whether it may {words}")
    change.set_defaults(act=_set)
    revoke = inner.add_parser("revoke")
    revoke.add_argument("device", metavar="DEVICE", nargs="?", help="its name, or the start of its id")
    revoke.add_argument("--all", action="store_true", help="all devices, and the code that is not used yet")
    revoke.set_defaults(act=_revoke)


def _pair_or_push(arguments: argparse.Namespace, console: Console) -> int:
    consents = [right for right in _CONSENTS if getattr(arguments, right)]
    way = {name: value for name in ("via", "host", "lan") if (value := getattr(arguments, name)) is not None}
    if sum(one is not None for one in (arguments.via, arguments.lan, arguments.push)) > 1:
        raise Usage("give only one of --via, --lan and --push")
    if "host" in way and "via" not in way:
        raise Usage("--host needs --via RELAY")
    if arguments.push is not None:
        if arguments.name is not None or consents:
            raise Usage(
                f"--push is for all devices, and takes no {_option(consents[0] if consents else 'name')}",
                hint="first pair with: hivemesh dashboard phone --name NAME",
            )
        return _push(arguments, console)
    if arguments.webhook or arguments.content:
        raise Usage("--webhook and --content need --push URL")
    asked = {"name": arguments.name, **dict.fromkeys(consents, True)}
    may_ask = console.asks_person()
    machine = arguments.machine
    if may_ask and machine is None:
        machine = _ask_machine(console)
    if may_ask and arguments.name is not None:
        asked["replace"] = _agree_to_replace(console, machine, arguments.name)
    if way or may_ask or machine:
        asked |= _agree(console, machine, way, may_ask=may_ask, given=consents)
    return _pair(console, machine, asked, waits=console.on_terminal and not arguments.no_wait)


def _call_on(
    console: Console,
    machine: str | None,
    operation: str,
    args: Mapping[str, Any],
    on_event: Callable[[Mapping[str, Any]], None] | None = None,
) -> Any:
    """Call an operation of another machine, or of this one for None."""
    if machine is None:
        return console.call(operation, args, timeout_s=None, on_event=on_event)
    order = {**args, "machine": machine, "operation": operation}
    return console.call(replies.DASHBOARD_PHONE_REMOTE, order, timeout_s=None, on_event=on_event)["reply"]


def _ask_machine(console: Console) -> str | None:
    """Ask which machine stays on, if there are several; None is this one.

    Raises:
        Refused: The user typed Ctrl-D.
    """
    peers = console.call(replies.PEERS)
    others = [peer for peer in peers if peer["mine"] and peer["state"] == "live" and "member" in peer["roles"]]
    if not others:
        return None
    labels = {str(number): peer.get("label", peer["name"]) for number, peer in enumerate(others, 1)}
    console.warn("The phone works only while the machine that it is paired with is awake.")
    for number, label in labels.items():
        console.warn(shown(f"  {number} {label}"))
    while line := console.read_answer("Which machine stays on? Its number, or Enter for this machine:"):
        typed = line.strip()
        if not typed:
            return None
        if labels.get(typed, typed) in labels.values():
            return labels.get(typed, typed)
    raise Refused("no phone was paired", reason="declined")


def _agree_to_replace(console: Console, machine: str | None, name: str) -> bool:
    """Ask whether to replace the phone of a name; False if there is none.

    Raises:
        Refused: The user answered no.
    """
    devices = _call_on(console, machine, "dashboard.phone.list", {"only_here": True})
    old = next((device for device in devices if device["name"] == name), None)
    if old is None:
        return False
    console.warn(shown(f"A phone called {name} is paired already. It stays so until the new one has logged in."))
    if options := [_option(right) for right in _CONSENTS if old.get(right)]:
        console.warn(f"It has {' '.join(options)}. The new one gets only the rights that you give it now.")
    console.confirm("Replace it?", "no phone was paired", hint="to keep both, choose another --name")
    return True


def pair_for_screen(console: Console) -> str:
    """Pair a phone for the TUI, which was left for it; returns a sentence about the outcome."""
    try:
        machine = _ask_machine(console)
        failed = _pair(console, machine, _agree(console, machine, {}, may_ask=True, given=()), waits=True)
    except KeyboardInterrupt:
        failed = True
    except MeshError as error:
        failed = True
        if error.reason != "declined":
            # The hint may have a command to copy, which the screen would cover.
            console.warn(shown(f"{error.message}; {error.hint}").removesuffix("; "))
            console.read_answer("Press Enter to go back.")
    return "No phone was paired." if failed else console.advice("Paired. See: hivemesh dashboard phone list")


def _agree(
    console: Console, machine: str | None, way: Mapping[str, str], *, may_ask: bool, given: Collection[str]
) -> dict[str, Any]:
    """Describe a way, by default the best, and ask for consents that were not given; returns the arguments for
    ``phone``.
    """
    offer = _call_on(console, machine, "dashboard.phone.way", way)
    for paragraph in offer["text"]:
        console.warn(shown(paragraph))
        console.warn("")
    chosen = _ask_consents(console, offer, given) if may_ask else []
    return {**offer["args"], **dict.fromkeys(chosen, True)}


def _ask_consents(console: Console, offer: Mapping[str, Any], given: Collection[str]) -> list[str]:
    """Ask the one question of a pairing; returns the further consents. To rights given by options, a yes adds none.

    Raises:
        Refused: The user answered no.
    """
    usual, unsuited = ["full"], "allow_asked"
    if offer["way"] == "relay":
        usual, unsuited = ["choose"], "full"
    if given:
        usual = []
    console.warn(f"Once paired, the phone {_may(dict.fromkeys([*given, *usual], True))}.")
    answer = console.read_answer("Pair a phone this way? [y/N, or c to choose its rights]").strip().lower()
    if answer in ("y", "yes"):
        return usual
    if answer != "c":
        raise Refused("no phone was paired", reason="declined", hint="for the other ways: hivemesh help phone")
    return _ask_numbers(console, [*given, unsuited])


def _ask_numbers(console: Console, left_out: Collection[str]) -> list[str]:
    """Let the user choose consents from a list."""
    offered = {str(number): right for number, right in enumerate(_CHOICES, 1) if right not in left_out}
    console.warn("The phone can view sessions, allow once, deny and pause. It can also:")
    for number, right in offered.items():
        console.warn(f"  {number} {_CHOICES[right]}")
    while line := console.read_answer("Numbers, or Enter for none:"):
        numbers = set(line) - set(", \n")
        if numbers <= offered.keys():
            return [offered[number] for number in numbers]
        console.warn("Please type numbers from the list.")
    raise Refused("no phone was paired", reason="declined")


def _pair(console: Console, machine: str | None, asked: Mapping[str, Any], *, waits: bool) -> int:
    def on_event(event: Mapping[str, Any]) -> None:
        if event["kind"] == "code":
            _print_code(event, console, waits=True)
        console.show_event(event)

    found = _call_on(console, machine, "dashboard.phone", {**asked, "wait": waits}, on_event)
    if console.as_json:
        console.json(found)
    elif not waits:
        _print_code(found, console, waits=False)
    elif (device := found["device"]) is None:
        console.warn("the code was not used in time; check that the phone reaches this address, and repeat the command")
        return 1
    else:
        _print_paired(device, console, machine, has_push=found["push"])
    return 0


def _print_paired(device: Mapping[str, Any], console: Console, machine: str | None, *, has_push: bool) -> None:
    console.text(shown(f"paired {device['name']} from {device['address']}; it {_may(device)}"))
    console.flush()
    console.note(f"if that was not you, or the phone is lost: hivemesh dashboard phone revoke {device['id']}")
    if not device.get("full"):
        console.note("to give it further rights: hivemesh dashboard phone set --help")
    if device.get("way") == "relay":
        console.note("to be told when something waits, choose Add to Home Screen in the phone's browser")
        console.note("then open HiveMesh from the home screen, and choose Inbox and Notifications")
    elif not has_push:
        command = (
            "hivemesh dashboard phone" if machine is None else f"hivemesh dashboard phone --machine {quote(machine)}"
        )
        console.note(shown(f"to be told when something waits: {command} --push https://ntfy.sh/SECRET_TOPIC"))


def _may(device: Mapping[str, Any]) -> str:
    if device.get("full"):
        spend = [_CONSENTS["spend"]] if device.get("spend") else []
        return "; it may also ".join([_FULL_CONTROL, *spend])
    given = [words for right, words in _CONSENTS.items() if device.get(right)]
    return "; ".join(["may view, deny, allow once and pause", *given])


def _print_code(found: Mapping[str, Any], console: Console, *, waits: bool) -> None:
    """Print the QR code with at most two lines below it, so that a terminal of 24 lines shows all of it."""
    from node.cli.qr_code import draw_link

    where = "" if found["tls"] else f", which must be in the same VPN ({found['interface']})"
    console.note(shown(f"scan this with the phone{where}; it works once, for 2 minutes"))
    if found.get("full"):
        console.note("whoever scans it gets full control of your agents")
    elif found.get("start"):
        console.note("whoever scans it can start agents as you")
    elif found.get("say"):
        console.note("whoever scans it can write to your agents as you")
    fingerprint = found.get("fingerprint")
    url = shown(found["url"])
    code = draw_link(url, coloured=console.coloured, smallest=True) or []
    rows = [url, *code] if fingerprint and console.on_terminal else [*code, url]
    for row in rows:
        console.line(row)
    console.flush()
    if fingerprint:
        how_to_end = " (Ctrl-C ends the code)" if waits else ""
        console.warn(f"the browser must show this SHA-256 fingerprint{how_to_end}:", quotes=True)
        console.warn(bytes.fromhex(fingerprint).hex(" ", 2).upper(), quotes=True)
    elif waits:
        console.note("waiting for the phone to scan this; Ctrl-C ends the code")


def _push(arguments: argparse.Namespace, console: Console) -> int:
    url = arguments.push
    if url == "-":
        if sys.stdin.isatty():
            console.note("paste the URL, then Enter")
        url = sys.stdin.buffer.readline(URL_CHARS_MAX + 1).decode(errors="replace").strip()
    asked = {
        "url": None if arguments.push == "off" else url,
        "webhook": arguments.webhook,
        "content": arguments.content,
    }
    return console.show(
        _call_on(console, arguments.machine, "dashboard.phone.push", asked, console.show_event), _print_push
    )


def _print_push(console: Console, found: Any) -> None:
    if found["rule"] is None:
        console.line("push is off")
    else:
        console.text(shown(f"sent a test notification, and saved the rule: {found['rule']}"))
        console.flush()
        if not found["opens"]:
            console.note("notifications open the dashboard once a phone is paired: hivemesh dashboard phone")


def _list(arguments: argparse.Namespace, console: Console) -> int:
    return console.show(_call_on(console, None, "dashboard.phone.list", {}, console.show_event), _print_devices)


def _print_devices(console: Console, found: Any) -> None:
    rows = [
        (
            one["id"],
            one["name"],
            *("yes" if one.get(right) else "no" for right in _CONSENTS if right not in _LAST),
            one.get("way"),
            local_time(one["last_seen"]),
            one["address"],
            local_time(one["expires_at"])[:10],
            *("yes" if one.get(right) else "no" for right in _LAST),
        )
        for one in found
    ]
    heads: tuple[Column, ...] = _HEADS
    if any("machine" in one for one in found):
        heads += (Column("MACHINE"),)
        rows = [(*row, one.get("machine", "here")) for row, one in zip(rows, found, strict=True)]
    print_table(console, heads, rows, empty="no device is paired; to pair one: hivemesh dashboard phone")


def _set(arguments: argparse.Namespace, console: Console) -> int:
    wanted = {right: word == "yes" for right in _CONSENTS if (word := getattr(arguments, right))}
    if not wanted:
        raise Usage(
            f"phone set needs one of {', '.join(map(_option, _CONSENTS))}", hint="hivemesh dashboard phone set --help"
        )
    found = _call_on(console, None, "dashboard.phone.set", {"device": arguments.device, **wanted})
    return console.show_text(found, shown(f"{found['name']}: it {_may(found)}"))


def _revoke(arguments: argparse.Namespace, console: Console) -> int:
    if (arguments.device is None) != arguments.all:
        raise Usage("phone revoke needs either a device or --all", hint="list them: hivemesh dashboard phone list")
    found = _call_on(console, None, "dashboard.phone.revoke", {"device": arguments.device})
    return console.show(found, _print_revoked)


def _print_revoked(console: Console, reply: Any) -> None:
    phones = reply["revoked"]
    if not phones:
        console.text("no device was paired")
        return
    names = [f"{phone['name']} on {phone['machine']}" if "machine" in phone else phone["name"] for phone in phones]
    console.text(shown(f"revoked {', '.join(names)}"))
    console.flush()
    if any(phone.get("start") for phone in phones):
        console.note("any agents that a phone started keep running; to see them: hivemesh terminal list")
