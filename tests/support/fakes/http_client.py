"""A client of the node's HTTP interface."""

from __future__ import annotations

import http.client
import json
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from typing import Any, NamedTuple

TIME_S = 60


class Reply(NamedTuple):
    status: int
    headers: dict[str, str]
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)

    @property
    def refusal(self) -> tuple[int, str | None]:
        return self.status, self.json["error"].get("reason") if self.status >= 400 else None


class Events:
    """An open stream of events."""

    def __init__(self, response: http.client.HTTPResponse) -> None:
        self._response = response

    def __iter__(self) -> Iterator[tuple[str, Any]]:
        for line in self._response:
            if line.startswith(b"event: "):
                yield line[7:].decode().strip(), json.loads(self._response.readline()[6:])

    def until(self, name: str, true: Callable[[Any], object] = lambda data: True) -> Any:
        return next(data for event, data in self if event == name and true(data))


class Client(NamedTuple):
    """Makes one connection for each request; ``api`` is HOST:PORT."""

    api: str
    token: str = ""

    @contextmanager
    def open(self, method: str, path: str, body: object = None, **headers: str) -> Iterator[http.client.HTTPResponse]:
        given = {"Authorization": f"Bearer {self.token}"} if self.token else {}
        given |= {} if body is None else {"Content-Type": "application/json"}
        given |= {name.replace("_", "-"): value for name, value in headers.items()}
        with closing(http.client.HTTPConnection(self.api, timeout=TIME_S)) as connection:
            connection.request(
                method, path, body if body is None or isinstance(body, bytes) else json.dumps(body), given
            )
            with connection.getresponse() as response:
                yield response

    def request(self, method: str, path: str, body: object = None, **headers: str) -> Reply:
        with self.open(method, path, body, **headers) as response:
            return Reply(
                response.status, {name.lower(): value for name, value in response.getheaders()}, response.read()
            )

    def get(self, path: str) -> Any:
        reply = self.request("GET", path)
        assert reply.status == 200, reply.body
        return reply.json

    def post(self, path: str, **fields: object) -> Any:
        reply = self.request("POST", path, fields)
        assert reply.status in (200, 201), reply.body
        return reply.json

    def login(self, url: str) -> Client:
        """Exchange the code in an address of ``dashboard``."""
        return Client(self.api, Client(self.api).post("/api/login", code=url.rpartition("#code=")[2])["token"])

    @contextmanager
    def events(self, topics: str = "") -> Iterator[Events]:
        with self.open("GET", f"/api/events?topics={topics}" if topics else "/api/events") as response:
            assert response.status == 200, response.read()
            yield Events(response)
