"""``self backup`` and ``self restore``: write this machine's state to one encrypted file, and bring it back.

The passphrase comes from a file, a variable, a terminal or stdin; never from the command line, which other users see.
"""

from __future__ import annotations

import argparse
import os
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any

from mesh.base.errors import MeshError, Refused, Usage
from mesh.base.text import decode
from node import VERSION
from node.base.operations.caller import refuse_agents_here
from node.cli.client import NodeError
from node.cli.console import Console, age, counted, shown, size
from node.cli.set_aside import print_set_aside

if TYPE_CHECKING:
    from node.machines.backup.archive import Entry, Manifest
    from node.machines.backup.restore import Plan

NODE_S = 5.0
"""Longest wait for the node; a backup does not need it."""

VARIABLE = "HIVEMESH_PASSPHRASE"
CHARS_MIN = 12
"""Characters of a new passphrase; whoever has the file can guess without any limit."""
BYTES_MAX = 1_024
"""Bytes of a passphrase; a longer one is refused."""


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``self backup``."""
    parser.add_argument(
        "file", metavar="FILE", nargs="?", help="file or folder to write to; default: a new file in this folder"
    )
    parser.add_argument(
        "--with-owner-key", action="store_true", help="include the key with which you invite your own machines"
    )
    parser.add_argument(
        "--with-root-key", action="store_true", help="include the key that overrules all admins of the fleet"
    )
    _add_passphrase(parser)
    parser.set_defaults(act=_backup)


def declare_restore(parser: argparse.ArgumentParser) -> None:
    """Declare ``self restore``."""
    parser.add_argument("file", metavar="FILE", help="the backup")
    parser.add_argument(
        "--check", action="store_true", help="only check that the file is whole and the passphrase right"
    )
    _add_passphrase(parser)
    parser.set_defaults(act=_restore)


def _add_passphrase(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--passphrase-file", metavar="F", help=f"read the passphrase from this file; default: {VARIABLE}, else stdin"
    )
    parser.add_argument("--passphrase", nargs="*", help=argparse.SUPPRESS)


def refuse_agents(console: Console, operation: str) -> Any:
    """Refuse an agent, also where the node is down or broken; returns the node's answer to the operation, or None."""
    refuse_agents_here(operation.replace(".", " "), console.home, creates=False)
    try:
        return console.call(operation, timeout_s=NODE_S)
    except MeshError as error:
        if isinstance(error, NodeError) and error.reason in ("agent_caller", "caller_unknown"):
            raise
        return None


def _refuse_argument(arguments: argparse.Namespace) -> None:
    if arguments.passphrase is not None:
        raise Usage(
            "a passphrase is never an argument, which other users can see",
            hint=f"type it when asked, or use --passphrase-file or {VARIABLE}",
        )


def _backup(arguments: argparse.Namespace, console: Console) -> int:
    from node.base.home.files import OWNER_KEY, ROOT_KEY
    from node.machines.backup.archive import Cost, Manifest, new_key
    from node.machines.backup.create import check_home, write_backup

    _refuse_argument(arguments)
    home = console.home
    running = refuse_agents(console, "backup")
    check_home(home)
    name = running["name"] if running else _machine_name(console)
    target = _target(console, arguments.file, name)
    key = new_key(read_passphrase(console, arguments.passphrase_file, new=True), Cost())
    manifest = Manifest(VERSION, time.time_ns() // 1_000_000, name)
    written = write_backup(
        home, target, key, manifest, owner_key=arguments.with_owner_key, root_key=arguments.with_root_key
    )
    found = {
        "file": str(target),
        "bytes": written.size,
        **_described(manifest, written.entries),
        "warnings": written.warnings,
    }
    _record(console, running is not None, written.size, owner_key=found["owner_key"], root_key=found["root_key"])
    if console.as_json:
        console.json(found)
        return 0
    console.line(f"wrote {shown(target)} ({size(written.size)}B), and checked it")
    _print_contents(console, found)
    console.flush()
    console.warn_each(written.warnings)
    for file, kind, loss in (
        (OWNER_KEY, "owner", "invite your own machines"),
        (ROOT_KEY, "root", "make or overrule admins"),
    ):
        if not found[f"{kind}_key"] and os.path.exists(os.path.join(home.data_dir, file)):
            console.note(
                f"the {kind} key is not in it; if it is lost, nobody can {loss}. To include it: --with-{kind}-key"
            )
    console.note("nobody can open it without the passphrase; keep both away from this machine")
    return 0


def _machine_name(console: Console) -> str:

    try:
        return console.read_settings().name
    except MeshError:
        return "machine"


def _target(console: Console, stated: str | None, name: str) -> Path:
    """Choose the file to write; only a backup is ever replaced, and only after a yes."""
    from node.base.system.files import read_plain
    from node.machines.backup.archive import MAGIC

    if stated == "-":
        raise Usage("a backup is written to a file, so that it can be checked", hint="hivemesh self backup FILE")
    target = Path(os.path.abspath(os.path.expanduser(stated or ".")))
    if os.path.isdir(target) or (stated or "").endswith("/"):
        plain = "".join(letter if letter.isalnum() else "-" for letter in name[:40])
        target /= f"hivemesh-{plain}-{time.strftime('%Y%m%d-%H%M%S')}.backup"
    if not os.path.isdir(target.parent):
        raise Usage(f"there is no folder {target.parent}", hint="create it, or name another file")
    if os.path.lexists(target):
        if read_plain(target, len(MAGIC)) not in (MAGIC, b""):
            raise Refused(f"{target} exists, and is a link or no backup", reason="exists", hint="name another file")
        console.confirm(
            f"Replace the backup {shown(target)}?",
            "nothing was written",
            reason="needs_yes",
            hint="name another file, or a folder",
        )
    return target


def _record(console: Console, is_running: bool, count: int, *, owner_key: bool, root_key: bool) -> None:
    """Add the backup to the journal, if that can be done."""
    from contextlib import closing

    from mesh.base.db import Database
    from node.base.journal import store

    fields = {"bytes": count, "owner_key": owner_key, "root_key": root_key}
    with suppress(MeshError):
        if is_running:
            console.call("backup", fields, timeout_s=NODE_S)
        elif not console.has_node():
            with closing(Database(console.home.journal_db, store.SCHEMA)) as database:
                database.write_now(store.append, [store.Entry(time.time_ns() // 1_000_000, "backup.made", fields)])


def _described(manifest: Manifest, entries: list[Entry]) -> dict[str, Any]:
    from mesh.base.clock import rfc3339
    from node.base.home.files import OWNER_KEY, ROOT_KEY
    from node.machines.backup.contents import summary

    names = [entry.name for entry in entries]
    contains, left_out = summary(names)
    return {
        "name": manifest.name,
        "made_at": rfc3339(manifest.created_ms),
        "version": manifest.version,
        "files": names,
        "contains": contains,
        "left_out": left_out,
        "owner_key": OWNER_KEY in names,
        "root_key": ROOT_KEY in names,
    }


def _print_contents(console: Console, found: dict[str, Any]) -> None:
    console.text(f"  in it     {'; '.join(found['contains'])}", indent=12)
    console.text(f"  left out  {'; '.join(found['left_out'])}", indent=12)


def _open_backup(stated: str) -> IO[bytes]:
    from node.base.system.files import open_plain

    handle = open_plain(os.path.expanduser(stated), follow=True)
    if handle is None:
        raise Usage(
            f"{stated[:200]} is not a file that can be read", hint="name a file that `hivemesh self backup` wrote"
        )
    return open(handle, "rb")


def _restore(arguments: argparse.Namespace, console: Console) -> int:
    from node.machines.backup.archive import read_header_untrusted, read_key, verify

    _refuse_argument(arguments)
    home = console.home
    refuse_agents_here("self restore", home, creates=False)
    with _open_backup(arguments.file) as file:
        try:
            read_header_untrusted(file)
            if not arguments.check and console.has_node():
                raise Refused(
                    "the node runs, and a restore replaces its files",
                    reason="already_running",
                    hint="stop it first: hivemesh down",
                )
            key = read_key(file, read_passphrase(console, arguments.passphrase_file, new=False))
            manifest, entries = verify(file, key)
        except OSError as error:
            raise Refused(
                f"this backup cannot be read: {error.strerror}", reason="damaged_backup", hint="use another copy of it"
            ) from None
        found = _described(manifest, entries)
        if not console.as_json:
            old = age(time.time() - manifest.created_ms / 1000)
            console.text(
                f"backup of {shown(manifest.name)}, {old} old, by hivemesh {shown(manifest.version)}; the file is whole"
            )
        if arguments.check:
            console.json(found) if console.as_json else _print_contents(console, found)
            return 0
        from node.machines.backup.restore import decide, prepare, set_replaced_aside
        from node.tasks.state.set_aside import copy_json

        refuse_agents_here("self restore", home)
        with prepare(home, file, key, manifest, entries) as plan:
            found |= _planned(plan, manifest.name)
            _confirm(console, found)
            found["set_aside"] = copy_json(set_replaced_aside(home))
            replaced = decide(home, found["files"])
            _apply_rules(console)
    if console.as_json:
        console.json({**found, "replaced": replaced and str(replaced)})
    else:
        _print_next(console, plan, replaced)
        print_set_aside(console, found)
    return 0


def _planned(plan: Plan, name: str) -> dict[str, Any]:
    clone = (
        f"this machine becomes {name}. If {name} still exists, it must never start again, "
        "or two machines have one identity"
    )
    return {
        "same_machine": plan.same_machine,
        "rights": [{"change": sign, "area": right.area, "text": right.text} for sign, right in plan.rights],
        "lost_tasks": plan.lost_tasks,
        "held_mail": plan.held_mail,
        "not_restored": plan.not_restored,
        "warnings": [*([] if plan.same_machine else [clone]), *plan.warnings],
    }


def _confirm(console: Console, found: dict[str, Any]) -> None:
    """Show what changes, also with ``--json`` and ``-q``, and ask."""
    lines = ["rights that begin (+) and end (-):" if found["rights"] else "no rights change"]
    lines += [f"  {one['change']} {one['area']:<8}{shown(one['text'])}" for one in found["rights"]]
    lines.append("open invites, dashboards, phones, watch links and learned allow lines end")
    if found["lost_tasks"]:
        lines.append(f"lost, and not started again: {counted(found['lost_tasks'], 'unfinished task')}")
    if found["held_mail"]:
        lines.append(
            f"perhaps read since, so sent only if you say so in the inbox: {counted(found['held_mail'], 'message')}"
        )
    for line in lines:
        console.warn(line, quotes=True) if console.as_json else console.text(line, indent=12)
    for line in ["does not come back:"] * bool(found["not_restored"]) + [
        f"  - {shown(one)}" for one in found["not_restored"]
    ]:
        console.warn(line, quotes=True) if console.as_json else console.text(line, indent=4)
    console.flush()
    console.warn_each(found["warnings"])
    console.confirm("Restore it?", "nothing was restored", reason="needs_yes", hint="to restore, answer y")


def _apply_rules(console: Console) -> None:
    """Give the restored rules to hooks that are installed, which decide without the node."""
    from node.hooks.rules_file import write_rules_file

    try:
        settings = console.read_settings()
        if os.path.exists(f"{console.home.gate_dir}/rules.json"):
            write_rules_file(console.home, settings)
    except MeshError as error:
        console.warn(f"warning: the restored settings are not in force: {shown(error.message)}")


def _print_next(console: Console, plan: Plan, replaced: Path | None) -> None:
    console.text(f"restored; the replaced files stay for 30 days in {shown(replaced)}" if replaced else "restored")
    console.flush()
    console.note(
        "start the node: hivemesh up -d" if plan.same_machine else "install the hooks and start the node: hivemesh init"
    )
    if plan.alone:
        console.note(
            "then check `share list --outsider`, and let grants and invites work again: "
            "hivemesh doctor --accept-restore"
        )
    else:
        console.note("grants, shares and invites wait until it has reached another of the machines")


def first_line_untrusted(data: bytes) -> str:
    """Return the first line of a file, as any editor or shell may have saved it; spaces around it do not count.

    Raises:
        Usage: It is too long, or not text.
    """
    line = decode(data).lstrip().replace("\r", "\n").partition("\n")[0].strip()
    if len(line.encode()) > BYTES_MAX or "\ufffd" in line or "\0" in line:
        raise Usage(
            f"a passphrase is one line of at most {BYTES_MAX} bytes in UTF-8",
            hint="for a random one: openssl rand -base64 24",
        )
    return line


def read_passphrase(console: Console, file: str | None, *, new: bool) -> str:
    """Get the passphrase.

    Args:
        console: Has the environment.
        file: Value of ``--passphrase-file``; ``-`` is stdin.
        new: It seals a backup, so it must be long enough, and a person types it twice.

    Raises:
        Usage: There is none, or a new one is too short or was mistyped.
    """
    if file is None and console.environ.get(VARIABLE):
        passphrase = first_line_untrusted(console.environ[VARIABLE].encode(errors="surrogateescape"))
    elif file in (None, "-") and sys.stdin.isatty():
        passphrase = _typed("Passphrase for this backup: " if new else "Passphrase: ")
        if new and len(passphrase) >= CHARS_MIN and _typed("The same again: ") != passphrase:
            raise Usage("the two passphrases differ; nothing was written", hint="repeat the command")
    else:
        passphrase = first_line_untrusted(_read(file))
    if not passphrase:
        raise Usage(
            "a backup needs a passphrase",
            hint=f"type it at a terminal, or give it by --passphrase-file FILE, {VARIABLE} or stdin",
        )
    if new and len(passphrase) < CHARS_MIN:
        raise Usage(
            f"the passphrase must have at least {CHARS_MIN} characters", hint="five random words are a good one"
        )
    return passphrase


def _typed(prompt: str) -> str:
    from getpass import getpass

    try:
        return first_line_untrusted(getpass(prompt).encode(errors="surrogateescape"))
    except (EOFError, UnicodeError):
        return ""


def _read(file: str | None) -> bytes:
    try:
        if file is None or file == "-":
            return sys.stdin.buffer.read(4 * BYTES_MAX)
        with open(file, "rb") as source:
            return source.read(4 * BYTES_MAX)
    except OSError as error:
        # Without the name, which may be the passphrase itself.
        raise Usage(
            f"the file of --passphrase-file cannot be read: {error.strerror}",
            hint="name a file whose first line is the passphrase",
        ) from None
