"""The series, their text, and the dashboard that reads them."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path
from typing import get_args

from prometheus_client.parser import text_string_to_metric_families

from node.base.journal.store import Entry
from node.base.messages.tasks import STATES
from node.jobs.state.job import JobState, StepState
from node.web.metrics.exposition import render
from node.web.metrics.feature import count_event
from node.web.metrics.grafana import dashboard
from node.web.metrics.series import JOB_STATES, OLD_STATES, SERIES, STEP_STATES, Values, add, completed
from tests.support.fakes.agents import needs
from tests.support.fakes.commands import call_here

QUERIES = [target for panel in dashboard()["panels"] for target in panel["targets"]]


def test_a_text_that_a_hook_or_a_peer_claims_never_becomes_a_label():
    values: Values = {}
    for number in range(1000):
        count_event(
            values, Entry(0, "gate.decided", {"verdict": f"canary{number}", "source": ["canary", {"a": number}]})
        )
        add(values, "hivemesh_inbox_items", f'canary"\n{number}')
    assert values == {
        "hivemesh_gate_decisions_total": {("other", "other"): 1000},
        "hivemesh_inbox_items": {("other",): 1000},
    }
    assert b"canary" not in render(values)


def test_the_number_of_samples_is_small_and_each_counter_starts_at_zero():
    found = completed({})
    assert sum(map(len, found.values())) < 300
    assert all(set(found[name].values()) == {0} for name, series in SERIES.items() if series.kind == "counter")


def test_the_old_names_have_their_types_and_labels_and_no_invented_rate():
    values: Values = {}
    add(values, "hivemesh_tasks", "requested", "running", amount=2)
    add(values, "hivemesh_tasks", "worked", "timed_out")
    add(values, "hivemesh_cost_usd_total", "here", amount=1.5)
    add(values, "hivemesh_cost_usd_total", "elsewhere", amount=2)
    for side, attempt in (("requested", 1), ("requested", 2), ("worked", 2)):
        count_event(values, Entry(0, "task.queued", {"side": side, "attempt": attempt}))
    families = [
        one for one in text_string_to_metric_families(render(values).decode()) if one.name.startswith("claudectl_")
    ]
    assert [
        (one.type, [(sample.name, sample.labels, sample.value) for sample in one.samples if sample.value])
        for one in families
    ] == [
        (
            "gauge",
            [
                ("claudectl_tasks_by_state", {"state": "FAILED"}, 1),
                ("claudectl_tasks_by_state", {"state": "RUNNING"}, 2),
            ],
        ),
        ("counter", [("claudectl_fleet_cost_usd_total", {}, 3.5)]),
        ("counter", [("claudectl_retries_total", {"cause": "manual"}, 1)]),
        ("gauge", []),
    ]
    assert (families[-1].name, families[-1].samples) == ("claudectl_verifier_pass_rate", [])
    assert OLD_STATES.keys() == set(STATES)


def test_verdicts_and_retries_of_jobs_are_counted_under_both_names():
    values: Values = {}
    for kind, verdict in (
        ("run", "pass"),
        ("check", "pass"),
        ("full", "pass"),
        ("prove", "fail"),
        ("model", "fail"),
        ("review", "pass"),
    ):
        count_event(values, Entry(0, "job.checked", {"kind": kind, "verdict": verdict}))
    count_event(values, Entry(0, "job.retried", {}))
    found = completed(values)
    assert found["hivemesh_verifier_pass_rate"] == {("run",): 0.75, ("model",): 0, ("agent",): 1}
    assert found["claudectl_verifier_pass_rate"] == {("run",): 0.75, ("brain",): 0, ("agent",): 1}
    assert found["claudectl_retries_total"] == found["hivemesh_retries_total"] == {("manual",): 0, ("step",): 1}
    assert (get_args(JobState), get_args(StepState)) == (JOB_STATES, STEP_STATES)


def test_the_dashboard_uses_only_series_labels_and_values_that_exist():
    of_process = {"process_resident_memory_bytes", "process_cpu_seconds_total", "process_open_fds"}
    assert all(f"\n{name} ".encode() in render({}) for name in of_process)
    for target in QUERIES:
        ((name, selector),) = re.findall(r"(\w+)\{(.*?)\}", target["expr"])
        labels = {"instance": None, **({} if name in of_process else SERIES[name].labels)}
        for label, wanted in re.findall(r'(\w+)[=!~]+"(.*?)"', selector):
            assert label == "instance" or set(wanted.split("|")) <= set(labels[label]), target
        named = re.findall(
            r"\w+",
            " ".join(
                re.findall(r"by \((.*?)\)", target["expr"]) + re.findall(r"\{\{(\w+)\}\}", target["legendFormat"])
            ),
        )
        assert set(named) <= labels.keys(), target
        assert name.endswith("_total") == bool(re.search(r"(rate|increase)\(", target["expr"])), target


def test_the_dashboard_is_printed_without_a_node(tmp_path: Path):
    assert json.loads(call_here(tmp_path, "self", "metrics", "--grafana").out) == dashboard()


@needs("promtool")
def test_promtool_accepts_the_text_and_the_queries(tmp_path: Path):
    subprocess.run(["promtool", "check", "metrics"], input=render({}), check=True)
    rules = [
        {"record": f"query:{number}", "expr": re.sub(r"\$__\w+", "5m", target["expr"])}
        for number, target in enumerate(QUERIES)
    ]
    (tmp_path / "rules.yml").write_text(json.dumps({"groups": [{"name": "all", "rules": rules}]}))
    subprocess.run(["promtool", "check", "rules", tmp_path / "rules.yml"], check=True)
