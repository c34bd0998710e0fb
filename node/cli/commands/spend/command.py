"""``spend``: prints what agents have cost on all own machines, and how far the limits are."""

from __future__ import annotations

import argparse
import os
import time
from collections.abc import Mapping, Sequence
from typing import Any

from mesh.base.errors import Usage
from node.base.config.gate_rules import parse_rule_untrusted
from node.base.config.shared_rules import read_shared
from node.base.home.lock import write_note
from node.base.operations.caller import agents_behind_me
from node.cli.console import Console, age, dollars, shown
from node.cli.names.labels import usual_names
from node.cli.since import parse_since_ms
from node.cli.table import Column, local_time, print_table
from node.cli.unheard import role_note, warn_unheard

SINCE = "7d"
"""Age of the oldest use that counts without ``--since``."""


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of this command."""
    parser.add_argument(
        "--since", metavar="WHEN", default=SINCE, help=f"an age such as 24h, or a date or time; default: {SINCE}"
    )
    parser.add_argument(
        "--by",
        type=str.lower,
        choices=("project", "machine", "model", "day"),
        default="project",
        help="one row for each; default: project",
    )
    parser.set_defaults(act=_spend)


def _spend(arguments: argparse.Namespace, console: Console) -> int:
    now_ms = int(1000 * time.time())
    if (since_ms := parse_since_ms(arguments.since, now_ms)) > now_ms:
        raise Usage(
            f"--since {arguments.since[:40]!r} is in the future", hint="write an age such as 24h, or an earlier date"
        )
    by = "node" if arguments.by == "machine" else arguments.by
    found: Any = console.call("spend", {"since_ms": since_ms, "by": by})
    console.show(found, print_spend)
    if console.on_terminal and found["total_usd"] and not found["limits"]:
        _offer_limit(console)
    return 0


def _offer_limit(console: Console) -> None:
    """Ask a person once for a limit, when they first see what their agents cost."""
    asked = os.path.join(console.home.data_dir, "run", "limit.asked")
    if os.path.exists(asked) or not console.asks_person() or agents_behind_me():
        return
    from node.cli.commands.init.weekly_cap import offer_cap

    write_note(asked, "")
    console.flush()
    offer_cap(console)


def token_count(count: int) -> str:
    """Format a number of tokens."""
    unit, letter = next(
        ((unit, letter) for unit, letter in ((10**9, "B"), (10**6, "M"), (10**3, "k")) if count >= unit * 0.99995),
        (0, ""),
    )
    return f"{count / unit:.1f}{letter}" if unit else str(count)


def print_spend(console: Console, found: Mapping[str, Any]) -> None:
    """Print the rows, the total, the limits, and whatever is missing."""
    since = f"since {local_time(found['since'])}" + (f" in {shown(found['project'])}" if found["project"] else "")
    if found["by"] == "project":
        found = {**found, "rows": _by_repository(console, found["rows"])}
    cells = [
        (dollars(row["usd"], at_least=row["approximate"]), token_count(row["tokens"]), str(row["sessions"]))
        for row in found["rows"]
    ]
    heads = ("COST", "TOKENS", "SESSIONS")
    widths = [max(map(len, column)) for column in zip(heads, *cells, strict=True)]
    rows = [(row["key"], *map(str.rjust, texts, widths)) for row, texts in zip(found["rows"], cells, strict=True)]
    print_table(
        console,
        [Column("MACHINE" if found["by"] == "node" else found["by"].upper(), least=12), *map(str.rjust, heads, widths)],
        rows,
        empty=""
        if rows or found["unheard"]
        else role_note(console, "the use") or f"no agent has used anything {since}",
    )
    if rows:
        console.line()
        total = dollars(found["total_usd"])
        if found["approximate"]:
            total = f"at least {total}" if found["total_usd"] else "an unknown cost"
        console.text(f"{total} and {token_count(found['tokens'])} tokens {since}")
    if found["limits"]:
        console.line()
        print_table(
            console, [Column("LIMIT", least=20), "USED", "REACHED IN"], [_limit_row(one) for one in found["limits"]]
        )
        shared = read_shared(console.home.gate_dir).texts
        if local := next((one["rule"] for one in found["limits"] if one["rule"] not in shared), None):
            console.flush()
            console.note(shown(f"`{local}` is set only on this machine; to apply it everywhere, see: hivemesh rule"))
    for warning in found["warnings"]:
        console.warn(shown(warning))
    if found["unpriced"]:
        console.note(
            shown(
                f"no price for {', '.join(found['unpriced'])}; on the machine that used it, "
                f"add a line to its prices.txt (here {found['prices_file']}):"
            )
        )
        console.note("  MODEL INPUT OUTPUT CACHE_READ WRITE_5M WRITE_1H  (dollars a million tokens)")
        if found["limits"]:
            console.note("until then, limits count that use at the highest known prices")
    if found["unheard"]:
        warn_unheard(console, found["unheard"], "the latest use")


def _by_repository(console: Console, rows: Sequence[Mapping[str, Any]]) -> list[dict[str, Any]]:
    """Add up the rows of projects that are shown under one name, the most expensive first."""
    names = usual_names(console, (row["key"] for row in rows))
    sums: dict[str, dict[str, Any]] = {}
    for row in rows:
        name = names[row["key"]]
        total = sums.setdefault(name, {"key": name, "usd": 0, "tokens": 0, "sessions": 0, "approximate": False})
        for field in ("usd", "tokens", "sessions"):
            total[field] += row[field]
        total["approximate"] |= row["approximate"]
    return sorted(sums.values(), key=lambda total: -total["usd"])


def _limit_row(limit: Mapping[str, Any]) -> tuple[object, ...]:
    pct, usd, eta = limit.get("used_pct"), limit.get("used_usd"), limit.get("eta_s")
    used = "unknown" if pct is None else f"{pct:.0f}%"
    when = "reached" if (pct or 0) >= 100 else eta and f"{age(eta[1])} ({age(eta[0])} to {age(eta[2])})"
    if usd is not None and (bound := limit.get("limit_usd")) is not None:
        is_raised = bound > float(parse_rule_untrusted(limit["rule"]).pairs["usd"])
        used = f"{dollars(usd)}{f' of {dollars(bound)}' * is_raised} ({used})"
    return limit["rule"], used, when
