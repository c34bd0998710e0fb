"""The Grafana dashboard that ``hivemesh self metrics --grafana`` prints.

Every node reports the whole fleet, so those numbers are taken with ``max`` over the scraped nodes; a node's own are
summed or shown one by one.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

_SOURCE = {"type": "prometheus", "uid": "${source}"}
_COLUMNS = 24


class _Panel(NamedTuple):
    """One panel.

    Attributes:
        queries: By their legend; ``@`` stands for the choice of nodes.
        style: ``stat``, ``lines`` or ``stacked``.
        warns_from: A stat turns orange at this value.
    """

    title: str
    queries: Mapping[str, str]
    unit: str = "none"
    style: str = "lines"
    warns_from: float | None = None


def _stat(title: str, query: str, unit: str = "none", warns_from: float | None = None) -> _Panel:
    return _Panel(title, {"": query}, unit, "stat", warns_from)


_ROWS = (
    (
        _stat("Need you", 'max(sum by (instance) (hivemesh_sessions{@,status="needs_you"}))', warns_from=1),
        _stat("Longest wait", "max(hivemesh_inbox_oldest_age_seconds{@})", "s", 300),
        _stat("Working", 'max(sum by (instance) (hivemesh_sessions{@,status="working"}))'),
        _stat("Machines live", 'max(hivemesh_machines{@,state="live"}) + 1'),
        _stat(
            "Cost in this range",
            "max(sum by (instance) (increase(hivemesh_cost_usd_total{@}[$__range])))",
            "currencyUSD",
        ),
        _stat("Fullest quota", "max(hivemesh_quota_used_ratio{@})", "percentunit", 0.8),
        _stat("Holds", "max(sum by (instance) (hivemesh_holds{@}))", warns_from=1),
        _stat("Warnings", "sum(hivemesh_warnings{@})", warns_from=1),
    ),
    (
        _Panel(
            "Sessions",
            {"{{status}}": 'max by (status) (sum by (instance, status) (hivemesh_sessions{@,status!="ended"}))'},
            style="stacked",
        ),
        _Panel("Inbox", {"{{kind}}": "max by (kind) (hivemesh_inbox_items{@})"}, style="stacked"),
        _Panel(
            "Gate decisions an hour",
            {"{{verdict}}": "3600 * sum by (verdict) (rate(hivemesh_gate_decisions_total{@}[$__rate_interval]))"},
            style="stacked",
        ),
    ),
    (
        _Panel(
            "Cost an hour",
            {"fleet": "3600 * max(sum by (instance) (rate(hivemesh_cost_usd_total{@}[$__rate_interval])))"},
            "currencyUSD",
        ),
        _Panel(
            "Tokens an hour",
            {"fleet": "3600 * max(sum by (instance) (rate(hivemesh_tokens_total{@}[$__rate_interval])))"},
            "short",
        ),
        _Panel(
            "Quota used",
            {"{{agent}} {{window}}": "max by (agent, window) (hivemesh_quota_used_ratio{@})"},
            "percentunit",
        ),
    ),
    (
        _Panel(
            "Unfinished tasks",
            {
                "{{side}}, {{state}}": (
                    'sum by (side, state) (hivemesh_tasks{@,state=~"queued|offered|asking|accepted|starting|running"})'
                    " > 0"
                )
            },
        ),
        _Panel(
            "Requested tasks that ended, an hour",
            {
                "{{state}}": (
                    '3600 * sum by (state) (rate(hivemesh_tasks_ended_total{@,side="requested"}[$__rate_interval]))'
                ),
                "retries": "3600 * sum(rate(hivemesh_task_retries_total{@}[$__rate_interval]))",
            },
        ),
        _Panel("Links", {"{{instance}} {{kind}}": "hivemesh_links{@}"}),
    ),
    (
        _Panel(
            "Jobs",
            {"{{state}}": 'sum by (state) (hivemesh_jobs{@,state=~"planning|waiting|running|held|ready"})'},
            style="stacked",
        ),
        _Panel(
            "Unfinished steps",
            {"{{state}}": 'sum by (state) (hivemesh_job_steps{@,state=~"waiting|ready|running|checking|needs_human"})'},
            style="stacked",
        ),
        _Panel(
            "Retries of steps, an hour",
            {"retries": "3600 * sum(rate(hivemesh_job_retries_total{@}[$__rate_interval]))"},
        ),
        _Panel(
            "Checks passed since the start",
            {"{{kind}}": "avg by (kind) (hivemesh_verifier_pass_rate{@})"},
            "percentunit",
        ),
    ),
    (
        _Panel(
            "Round trips",
            {"{{instance}} to {{peer}}": "max by (instance, peer) (hivemesh_link_round_trip_seconds{@})"},
            "s",
        ),
        _Panel("Memory", {"{{instance}}": "process_resident_memory_bytes{@}"}, "bytes"),
        _Panel("Processor", {"{{instance}}": "rate(process_cpu_seconds_total{@}[$__rate_interval])"}, "percentunit"),
    ),
    (
        _Panel("Open files", {"{{instance}}": "process_open_fds{@}"}),
        _Panel("Databases and logs", {"{{store}}": "sum by (store) (hivemesh_store_bytes{@})"}, "bytes", "stacked"),
        _Panel("Free disk space", {"{{instance}}": "hivemesh_disk_free_bytes{@}"}, "bytes"),
    ),
)


def _panel_json(panel: _Panel) -> dict[str, Any]:
    is_stat = panel.style == "stat"
    defaults: dict[str, Any] = {"unit": panel.unit, "min": 0, "noValue": "none"}
    if is_stat:
        warning = [] if panel.warns_from is None else [{"color": "orange", "value": panel.warns_from}]
        defaults["thresholds"] = {"mode": "absolute", "steps": [{"color": "text", "value": None}, *warning]}
    else:
        defaults["custom"] = (
            {"fillOpacity": 40, "stacking": {"mode": "normal"}} if panel.style == "stacked" else {"fillOpacity": 5}
        )
    targets = [
        {
            "refId": chr(ord("A") + number),
            "datasource": _SOURCE,
            "expr": query.replace("@", 'instance=~"$node"'),
            "legendFormat": legend,
            "instant": is_stat,
            "range": not is_stat,
        }
        for number, (legend, query) in enumerate(panel.queries.items())
    ]
    return {
        "type": "stat" if is_stat else "timeseries",
        "title": panel.title,
        "datasource": _SOURCE,
        "targets": targets,
        "fieldConfig": {"defaults": defaults, "overrides": []},
        "options": {"graphMode": "none"}
        if is_stat
        else {
            "tooltip": {"mode": "multi"},
            "legend": {"showLegend": True, "displayMode": "list", "placement": "bottom"},
        },
    }


def dashboard() -> dict[str, Any]:
    """Return the dashboard as the JSON values that Grafana imports."""
    panels: list[dict[str, Any]] = []
    top = 0
    for row in _ROWS:
        width, height = _COLUMNS // len(row), 4 if row[0].style == "stat" else 7
        for column, panel in enumerate(row):
            panels.append(
                {
                    "id": len(panels) + 1,
                    "gridPos": {"x": column * width, "y": top, "w": width, "h": height},
                    **_panel_json(panel),
                }
            )
        top += height
    nodes = {
        "query": "label_values(hivemesh_build_info, instance)",
        "multi": True,
        "includeAll": True,
        "refresh": 2,
        "current": {"text": "All", "value": "$__all"},
    }
    variables = [
        {"name": "source", "label": "Data source", "type": "datasource", "query": "prometheus"},
        {"name": "node", "label": "Node", "type": "query", "datasource": _SOURCE, **nodes},
    ]
    return {
        "uid": "hivemesh",
        "title": "HiveMesh",
        "tags": ["hivemesh"],
        "schemaVersion": 39,
        "refresh": "1m",
        "graphTooltip": 1,
        "time": {"from": "now-24h", "to": "now"},
        "templating": {"list": variables},
        "panels": panels,
    }
