"""Long fuzzing of the server, for text that must stay out of its answers."""

import itertools
import json
import operator
import re
import shutil
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from urllib import parse

import pytest

from query.server.mcp.tools import TOOLS
from query.server.routes import ROUTES
from tests.integration.query.indexing.test_selection import MARK, PUBLIC, fuzz, indexed
from tests.support.fakes.query_server import running

__all__ = ["indexed"]  # fixtures
ECHOES = re.compile(r'"unknown_words\\?": ?\[[^]]*|words that the documents never use: [^<]*|<title>[^<]*')


def by_http(server, token, name, given):
    route = next(route for route in ROUTES if route.operation == name)
    path = route.path.format(project="kettle", **{key: parse.quote(str(value)) for key, value in given.items()})
    rest = {key: value for key, value in given.items() if f"{{{key}}}" not in route.path}
    return (
        server.ask(token, rest, path)
        if route.method == "POST"
        else server.get(token, f"{path}?{parse.urlencode(rest)}")
    )


def by_mcp(server, token, name, given):
    tool = next(tool.name for tool in TOOLS.values() if tool.operation == name)
    return server.ask(
        token, {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": tool, "arguments": given}}, "/mcp"
    )


def by_page(server, token, name, given):
    button = {key: value for key, value in given.items() if key in ("path", "id", "cursor")} | {
        "do": name.replace("status", "topics")
    }
    return server.submit(token=token, question=str(given.get("question", "")), go=parse.urlencode(button))


@pytest.mark.parametrize("seed", range(10))
def test_no_canary_is_in_any_of_50_000_responses_of_the_server(indexed, seed, tmp_path):
    shutil.copytree(Path(indexed.path).parent, tmp_path / "index")
    with running(tmp_path) as server, ThreadPoolExecutor() as pool:
        clients = []
        for number, send in enumerate((by_http, by_http, by_mcp, by_mcp, by_page)):
            # A grant for every 50 requests stays below each rate limit, however fast the machine is.
            tokens = itertools.cycle([server.grant(scopes=["query", "docs"])[1] for _ in range(20)])
            clients.append(
                partial(fuzz, partial(exchange, server, send, tokens), 1_000, indexed.commit, f"{seed}.{number}")
            )
        cited = list(pool.map(operator.call, clients))
    assert cited[0] | cited[1] == cited[2] | cited[3] == set(PUBLIC)


def exchange(server, send, tokens, name, given):
    """Send one request, check all bytes of the response, and return its result."""
    status, headers, body = send(server, next(tokens), name, given)
    assert status in ((200,) if name == "status" else (200, 400, 404)), (name, given, body)
    # The page repeats the question in its form and title, and an answer lists its words that the index lacks.
    text = re.sub(r'name="question" value="[^"]*"', "", f"{headers} {body.decode()}").lower()
    if MARK in str(given.get("question")):
        text = ECHOES.sub(lambda listed: re.sub(rf"\b{MARK}\b", "", listed[0]), text)
    assert MARK not in text, given
    if send is by_page:
        return {"links": [{"id": found} for found in re.findall(r"id=(\w+)", body.decode())]}
    return json.loads(body)["result"].get("structuredContent", {}) if send is by_mcp else json.loads(body)
