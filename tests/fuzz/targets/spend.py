"""The targets of the price file, and of the ledger's records and entries."""

from __future__ import annotations

from mesh.base.codec import encode
from node.base.agents.pricing import PRICES, parse_prices_untrusted
from node.base.messages.spend import SPEND_MESSAGES, Entries, Entry, ProjectUse, SpendBody
from node.limits.spend.remote import body_untrusted, page_untrusted
from tests.fuzz.target import Target


def _prices(data: bytes) -> None:
    table, wrong = parse_prices_untrusted(data, PRICES)
    assert bool(wrong) == bool(table.doubted)
    assert all(table.models.get(model) == PRICES.models.get(model) for model in table.doubted)
    assert all(text.isprintable() for text in wrong)


def _page(data: bytes) -> None:
    assert all((one.model + one.project).isprintable() for one in page_untrusted(data).entries)


SPEND: dict[str, Target] = {
    "node.base.agents.pricing.parse_prices_untrusted": Target(
        _prices, (b"# mine\nclaude-haiku-4-5 1 5 0.1 1.25 - 200000\nlocal 0 0 0 0 0\n",)
    ),
    "node.limits.spend.remote.body_untrusted": Target(
        body_untrusted, (encode(SpendBody(1, 2, (ProjectUse("shop", 3, 4, False),))),)
    ),
    "node.limits.spend.remote.page_untrusted": Target(
        _page, (SPEND_MESSAGES.encode(Entries((Entry("claude", "s", 1, "model", "shop", 2, 3, False),), 4)),)
    ),
}
