"""Two functions at the same time have the outcome that they would have in turn."""

from functools import partial

import pytest
import trio
from trio.testing import MockClock

from mesh.base.errors import OurFault
from node.base.git.parallel import run_both


async def succeed(after_s: float) -> float:
    await trio.sleep(after_s)
    return after_s


async def fail(after_s: float, text: str) -> None:
    await trio.sleep(after_s)
    raise OurFault(text)


async def test_results_and_errors_do_not_depend_on_which_ends_first(autojump_clock: MockClock):
    assert await run_both(partial(succeed, 2), partial(succeed, 1)) == (2, 1)
    with pytest.raises(OurFault, match="second"):
        await run_both(partial(succeed, 2), partial(fail, 1, "second"))
    for second in (partial(fail, 1, "second"), trio.sleep_forever):
        with pytest.raises(OurFault, match="first"):
            await run_both(partial(fail, 2, "first"), second)
