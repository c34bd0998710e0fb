"""Entries of the ledger from tokens, prices and the agent's own figure; no amount ever goes down."""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping
from dataclasses import dataclass, replace

from mesh.base.printable import escaped
from node.base.agents.pricing import ModelTotal, PriceTable, cost_of, estimate_micro
from node.base.agents.transcript import fit
from node.base.messages.spend import AMOUNT_MAX, NAME_BYTES_MAX, UNRECORDED

Place = tuple[int, str]
"""Slot and model."""


@dataclass(frozen=True, slots=True)
class Amount:
    """Use of one model in one slot.

    Attributes:
        priced: Tokens times price, in millionths of a dollar.
        micro: The cost that counts, which includes any excess of the agent's own figure.
        high: If a price is missing, the cost with the highest known one in its place.
    """

    priced: int = 0
    tokens: int = 0
    unpriced: bool = False
    micro: int = 0
    high: int = 0


def name_of(text: str) -> str:
    """Return a name as the ledger has it: printable, and cut to fit."""
    return fit(escaped(text), NAME_BYTES_MAX)


def priced(
    tallies: Iterable[tuple[int, ModelTotal]], table: PriceTable, stated: Container[str] = ()
) -> dict[Place, Amount]:
    """Apply the prices to tokens by slot; for the ``stated`` models the agent's own figure replaces a missing one."""
    found: dict[Place, Amount] = {}
    for slot, total in tallies:
        cost, place = cost_of([total], table), (slot, name_of(total.model) or "unknown")
        if total.model in stated and not table.doubts(total.model):
            cost = replace(cost, unpriced=())
        old, tokens = (
            found.get(place, Amount()),
            total.input + total.output + total.cache_read + total.write_5m + total.write_1h,
        )
        # The price on a wrong line may have been meant to be any.
        guessed = replace(total, model="") if table.doubts(total.model) else total
        high = estimate_micro(guessed, table, high=True) if cost.unpriced else 0
        found[place] = Amount(
            min(old.priced + cost.known_micro, AMOUNT_MAX),
            min(old.tokens + tokens, AMOUNT_MAX),
            old.unpriced or bool(cost.unpriced),
            high=min(old.high + high, AMOUNT_MAX),
        )
    return found


def growth(booked: Mapping[Place, Amount], totals: Mapping[Place, Amount]) -> dict[Place, Amount]:
    """Convert running totals by model to amounts in their slot, by leaving out what other slots have."""
    found = {}
    for (slot, model), total in totals.items():
        others = {place: one for place, one in booked.items() if place[1] == model and place[0] != slot}
        tokens = max(0, total.tokens - sum(one.tokens for one in others.values()))
        known = max(0, total.priced - sum(one.priced for one in others.values()))
        high = max(0, total.high - sum(one.high for one in others.values()))
        found[slot, model] = Amount(known, tokens, total.unpriced, high=high)
        found |= {place: replace(one, unpriced=False) for place, one in others.items() if not total.unpriced}
    return found


def gap(booked: Mapping[Place, Amount], slot: int | None) -> dict[Place, Amount]:
    """Return the empty amounts that mark a session's cost as incomplete in a slot; without one, they take it back."""
    if slot is None:
        return {place: Amount() for place, one in booked.items() if place[1] == UNRECORDED and one.unpriced}
    mark = Amount(unpriced=True)
    return {} if booked.get((slot, UNRECORDED)) == mark else {(slot, UNRECORDED): mark}


def settle(booked: Mapping[Place, Amount], counted: Mapping[Place, Amount], stated_micro: int) -> dict[Place, Amount]:
    """Return the amounts of a session that change.

    An amount keeps the price at which it was booked, unless that was unknown or it has grown. The sum of all is the
    greater of tokens times price and the agent's own figure; an excess of the figure goes to the newest amount.
    """
    amounts = dict(booked)
    for place, new in counted.items():
        old = booked.get(place)
        if old is None:
            amounts[place] = new
        elif new.tokens > old.tokens or old.unpriced:
            amounts[place] = Amount(
                max(old.priced, new.priced),
                max(old.tokens, new.tokens),
                new.unpriced,
                old.micro,
                max(old.high, new.high) * new.unpriced,
            )
    room = max(stated_micro, sum(one.priced for one in amounts.values())) - sum(one.micro for one in amounts.values())
    newest_first = sorted(
        (place for place in amounts if place[1] != UNRECORDED),
        key=lambda place: (place[0], amounts[place].priced),
        reverse=True,
    )
    for place in newest_first:
        if (more := min(room, amounts[place].priced - amounts[place].micro)) > 0:
            amounts[place], room = replace(amounts[place], micro=amounts[place].micro + more), room - more
    if room > 0 and newest_first:
        newest = amounts[newest_first[0]]
        amounts[newest_first[0]] = replace(newest, micro=min(newest.micro + room, AMOUNT_MAX))
    return {place: one for place, one in amounts.items() if one != booked.get(place) and (one.micro or one.tokens)}
