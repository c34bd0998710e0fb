import io
import json

import pytest

from query.server.mcp.protocol import MESSAGE_BYTES_MAX
from query.server.mcp.stdio import run_stdio
from tests.support.fakes.mcp_messages import message


@pytest.mark.parametrize("more", [-1, 0, 1, MESSAGE_BYTES_MAX + 1, MESSAGE_BYTES_MAX + 2])
def test_a_line_around_the_limit_gets_one_reply_and_spares_the_next(more):
    source, sink = io.BytesIO(message("ping").ljust(MESSAGE_BYTES_MAX + more) + b"\n" + message("ping")), io.BytesIO()
    run_stdio(pytest.fail, "p", source, sink)
    assert ["result" in json.loads(line) for line in sink.getvalue().splitlines()] == [more < 0, True]
