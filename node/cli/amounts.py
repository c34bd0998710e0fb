"""Reads the amounts of money that commands take."""

from __future__ import annotations

import re
import sys

from mesh.base.quantities import plain_usd


def typed_usd(text: str) -> str:
    """Return :func:`plain_usd` of an amount, with a warning if its point may be meant to group thousands.

    Such an amount is not refused, because scripts print three decimals, and the smaller reading spends no money.
    """
    amount = plain_usd(text)
    if re.fullmatch(r"[1-9][0-9]{0,2}\.[0-9]{3}", amount):
        grouped = amount.replace(".", "")
        print(f"warning: {amount} is read as ${float(amount):g}; for ${grouped}, write {grouped}", file=sys.stderr)
    return amount
