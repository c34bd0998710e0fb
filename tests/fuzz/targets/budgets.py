"""The targets of budgets."""

from __future__ import annotations

from node.limits.budgets.limit_lines import named_lines_untrusted
from tests.fuzz.target import Target


def take_lines(data: bytes) -> None:
    for line in named_lines_untrusted(data.decode(errors="replace").split("\n"), ()):
        assert line.then in ("ask", "pause")
        assert line.amount > 0


BUDGETS: dict[str, Target] = {
    "node.limits.budgets.limit_lines.named_lines_untrusted": Target(
        take_lines, (b"limit usd=0.5 per=day then=ask\nlimit tokens=2k per=task then=end",)
    )
}
