"""Each route whose operation a higher feature wraps, against the OpenAPI document, for each kind of id."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
from openapi_schema_validator import validate

from node.app import FEATURES
from node.base.home.paths import find_home
from node.cli.client import call
from tests.browser.fleet import start_machines, wait_task
from tests.fakes.http_client import Client
from tests.features.fleet import open_network
from tests.process.nodes import repository, until
from tests.process.prompts import verb

WITHOUT_ROUTE = {
    *("config.set", "doctor", "expel", "hive.learn", "hive.show", "hive.status", "query.unpublish", "run.watch"),
    *("share.list", "terminal.attach", "unshare", "wait"),
}
ROUTES = {
    "status": ("get", "/api/status"),
    "peers": ("get", "/api/peers"),
    "tasks": ("get", "/api/tasks"),
    "task": ("get", "/api/tasks/{task}"),
    "logs": ("get", "/api/tasks/{task}/output"),
    "diff": ("get", "/api/tasks/{task}/diff"),
    "apply": ("post", "/api/tasks/{task}/apply"),
    "cancel": ("post", "/api/tasks/{task}/cancel"),
    "hive.lessons": ("get", "/api/hive/lessons"),
    "hive.contents": ("get", "/api/hive/lessons/{lesson}"),
    "hive.forget": ("post", "/api/hive/lessons/{lesson}/forget"),
}


def test_every_wrapped_operation_is_listed_here():
    assert {name for feature in FEATURES for name in feature.wraps} == WITHOUT_ROUTE | ROUTES.keys()


@pytest.mark.skipif(not shutil.which("tmux"), reason="needs tmux")
def test_real_replies_have_the_declared_shapes(tmp_path: Path):
    with open_network(tmp_path) as network:
        laptop, mini = start_machines(network, ("laptop", "mini"))
        mini.run("config", "set", "terminals.allow", "mine")
        page = Client(laptop.facts["api"]).login(verb(laptop, "dashboard")["url"])
        network.secrets.add(page.token)
        document = page.get("/api/openapi.json")
        shop = repository(laptop)
        run = laptop.ask("run", "mini", "--detach", "--", "sh", "-c", "echo made | tee made.txt", cwd=shop)["task"]
        wait_task(laptop, run)
        opening = {"agent": "shell", "cwd": str(shop), "cols": 80, "rows": 24}
        here = verb(laptop, "terminal.new", **opening)["terminal"]
        there = call(find_home(str(laptop.home), {}), "terminal.new", opening | {"node": "mini", "tree": True})[
            "terminal"
        ]
        until("both terminals are listed", lambda: {here, there} <= {row["terminal"] for row in verb(laptop, "fleet")})
        verb(laptop, "terminal.type", terminal=there, text="echo typed > typed.txt", enter=True)
        until("the terminal has a change", lambda: page.request("GET", f"/api/tasks/{there}/diff").status == 200)
        lesson = verb(laptop, "hive.teach", text="Prices are whole cents.")["lesson"]

        refused = set()
        for operation, (method, path) in ROUTES.items():
            responses = document["paths"][path][method]["responses"]
            for task in (run, here, there) if "{task}" in path else (run,):
                body = {} if method == "post" else None
                reply = page.request(method.upper(), path.format(task=task, lesson=lesson), body)
                declared = responses.get(str(reply.status), document["components"]["responses"]["Error"])
                schema = declared["content"]["application/json"]["schema"]
                validate(reply.json, schema | {"components": document["components"]})
                if reply.status != 200:
                    refused.add((operation, task))
        # A terminal has no log, and one in the person's own folder has no changes of its own.
        assert refused == {("logs", here), ("logs", there), ("diff", here), ("apply", here)}
