"""The doors of budgets."""

from __future__ import annotations

from node.limits.budgets.limit_lines import named_lines_untrusted
from tests.fuzz.doors import Door


def take_lines(data: bytes) -> None:
    for line in named_lines_untrusted(data.decode(errors="replace").split("\n"), ()):
        assert line.then in ("ask", "pause")
        assert line.amount > 0


BUDGETS: dict[str, Door] = {
    "node.limits.budgets.limit_lines.named_lines_untrusted": Door(take_lines, (b"limit usd=0.5 per=day then=ask\nlimit tokens=2k per=task then=end",)),
}
