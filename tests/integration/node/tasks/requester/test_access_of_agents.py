"""An agent that repeats a person's task gets none of the access that the person gave it."""

import pytest

from mesh.base.errors import Refused
from node.base.messages.access import Access
from node.base.operations.caller import CallingAgent, ProcessKey
from tests.integration.node.base.git.test_repository import make
from tests.integration.node.tasks.worker.test_setup_cache import pair
from tests.support.fakes.clone_answer import answer_clone

AGENT = CallingAgent(ProcessKey(1, 1))


async def test_a_retry_is_refused_for_a_flag_and_loses_stored_ports(tmp_path):
    shop = make(tmp_path / "shop", {"a": "a"})
    async with pair(tmp_path, terminals="mine") as two:
        task, _ = await two.run(shop, "true", access=Access(as_me=True))
        with pytest.raises(Refused, match="only a person"):
            await two.asks.retry(task.key, calling_agent=AGENT)
        await answer_clone(two.asks.context, shop, ports=[5432])
        task, _ = await two.run(shop, "true", setup=False)
        again = await two.asks.wait_final((await two.asks.retry(task.key, calling_agent=AGENT)).key)
    assert (task.spec.access.optional_ports, again.spec.access, again.state) == ((5432,), Access(), "done")
