"""Metrics of real nodes."""

from __future__ import annotations

import json
import signal
import time
from http.client import HTTPConnection
from pathlib import Path

from tests.process.nodes import Node, open_network, until
from tests.process.prompts import Session
from tests.process.terminals import ask
from tests.support.fakes.transcripts import Claude, claude_usage


def samples(text: str) -> dict[str, float]:
    return {
        name: float(value)
        for name, value in (line.rsplit(" ", 1) for line in text.splitlines() if not line.startswith("#"))
    }


def read(node: Node) -> dict[str, float]:
    return samples(ask(node, "self.metrics")["text"])


def test_supervisor_metrics_serves_the_counts_of_a_working_fleet_without_any_text(tmp_path: Path):
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("canary-laptop", "canary-mini")
        (project := mini.user / "canary-project").mkdir()
        transcript = Claude("canary-session", str(project), at_ms=int(time.time() * 1000) - 5000)
        transcript.prompt("canary prompt")
        transcript.reply(usage=claude_usage(100_000, 0))
        transcript.write(mini.user / ".claude")
        Session(mini, project).prompt(command="canary --command")
        task = ask(laptop, "run", node=mini.name, argv=["sh", "-c", "exit 1 # canary"], detach=True)["task"]
        until("the task has failed", lambda: read(laptop)['hivemesh_tasks{side="requested",state="failed"}'])
        ask(laptop, "task.retry", task=task)
        ask(laptop, "hold.on", project="canary-project", reason="canary reason")
        wanted = {
            'claudectl_tasks_by_state{state="FAILED"}': 2,
            'claudectl_retries_total{cause="manual"}': 1,
            "claudectl_fleet_cost_usd_total": 0.3,
            'hivemesh_tokens_total{where="elsewhere"}': 100_000,
            'hivemesh_tasks_ended_total{side="requested",state="failed"}': 2,
            'hivemesh_sessions{status="needs_you",where="elsewhere"}': 1,
            'hivemesh_inbox_items{kind="permission"}': 1,
            'hivemesh_machines{state="live"}': 1,
            'hivemesh_links{kind="direct"}': 1,
            'hivemesh_holds{scope="project"}': 1,
        }
        until("all is counted", lambda: wanted.items() <= read(laptop).items())

        server = laptop.begin("--json", "claudectl", "supervisor", "metrics", "127.0.0.1:0")
        assert server.stdout is not None
        connection = HTTPConnection(json.loads(server.stdout.readline())["url"].split("/")[2], timeout=60)
        connection.request("GET", "/metrics")
        with connection.getresponse() as answer:
            text = answer.read().decode()
        connection.close()
        assert wanted.items() <= samples(text).items()
        assert samples(text)["hivemesh_inbox_oldest_age_seconds"] > 0
        assert "# TYPE claudectl_verifier_pass_rate gauge" in text
        assert "canary" not in text
        server.send_signal(signal.SIGTERM)
        laptop.finish(server, code=None)

        laptop.end()
        assert samples(laptop.up().run("self", "metrics").out)["claudectl_fleet_cost_usd_total"] == 0.3
