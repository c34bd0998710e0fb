"""The work of a soak over HTTP: pages that open and close, and scrapes."""

from __future__ import annotations

import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection, HTTPResponse
from urllib.parse import urlsplit

from node.base.home.paths import find_home
from tests.soak.fleet import PATIENCE_S
from tests.soak.work import Turn, ask

OPEN_S = 8.0
_ROUTES = (
    "/",
    "/api/status",
    "/api/sessions",
    "/api/workers",
    "/api/topology",
    "/api/tasks",
    "/api/inbox",
    "/api/hive/lessons",
    "/api/spend?by=day",
)


def _request(connection: HTTPConnection, path: str, token: str = "", body: object = None) -> HTTPResponse:
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    if body is None:
        connection.request("GET", path, headers=headers)
    else:
        connection.request("POST", path, json.dumps(body), headers | {"Content-Type": "application/json"})
    answer = connection.getresponse()
    assert answer.status == 200, f"{path}: {answer.status} {answer.read(300)!r}"
    return answer


def _fetch(address: str, path: str, token: str = "", body: object = None) -> bytes:
    with (
        closing(HTTPConnection(address, timeout=PATIENCE_S)) as connection,
        _request(connection, path, token, body) as answer,
    ):
        return answer.read()


def _follow(address: str, token: str) -> None:
    with (
        closing(HTTPConnection(address, timeout=PATIENCE_S)) as connection,
        _request(connection, "/api/events", token) as events,
    ):
        end_s, is_ready = time.monotonic() + OPEN_S, False
        while not is_ready or time.monotonic() < end_s:
            line = events.readline()
            assert line, "the stream of events ended"
            is_ready |= line.split() == [b"event:", b"ready"]


def page(turn: Turn) -> None:
    """The requests of a page, without a browser: log in, fetch the views, follow the events, and vanish;
    half log out.
    """
    url = urlsplit(ask(turn.here, "dashboard")["url"])
    token = json.loads(_fetch(url.netloc, "/api/login", body={"code": url.fragment.removeprefix("code=")}))["token"]
    with ThreadPoolExecutor(1) as beside:  # As in a browser: the node closes a stream that is not read for ten seconds.
        following = beside.submit(_follow, url.netloc, token)
        for path in _ROUTES:
            _fetch(url.netloc, path, token)
        following.result()
    if turn.chance.random() < 0.5:
        _fetch(url.netloc, "/api/logout", token, {})
    turn.count("pages")


def scrape(turn: Turn) -> None:
    """A request of Prometheus."""
    token = find_home(str(turn.here.node.home), {}).api_token_file.read_text().strip()
    assert b"\nhivemesh_links{" in _fetch(ask(turn.here, "status")["api"], "/metrics", token)
    turn.count("scrapes")
