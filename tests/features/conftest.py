"""Settings of the tests whose nodes run in pytest's process."""

from __future__ import annotations

import pytest


def pytest_itemcollected(item: pytest.Item) -> None:
    """Ignore the async generators that a node leaves to trio's finalizer, as its own process does.

    The warning comes with a garbage collection, so it would fail whichever test runs then.
    """
    item.add_marker(pytest.mark.filterwarnings("ignore:Async generator .* was garbage collected:ResourceWarning"))
