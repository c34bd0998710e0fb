"""``rule test --notices``: sends a test notice to the target of each ``when`` line."""

from __future__ import annotations

import argparse
from typing import Any

from node.cli.console import Console, shown


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``rule test --notices``."""
    parser.set_defaults(act=_test)


def _test(arguments: argparse.Namespace, console: Console) -> int:
    found: Any = console.call("rule.test.notices")
    if console.as_json:
        console.json(found)
    else:
        for row in found:
            target = f"rule {row['number']} ({row['kind']})" if row["number"] else "desktop"
            console.text(shown(f"{target}: {'sent' if row['sent'] else 'failed: ' + row['error']}"))
        if not any(row["number"] for row in found):
            console.note(
                'no rule sends notifications yet; add one: hivemesh rule add "when status=needs_you then=notify"'
            )
    return 0 if all(row["sent"] for row in found) else 1
