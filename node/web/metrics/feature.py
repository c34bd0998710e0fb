"""Declaration of the metrics."""

from __future__ import annotations

from functools import partial

from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.web.metrics.event_counts import count_event
from node.web.metrics.handlers import MetricHandlers


def _open(node: Node, nursery: Supervisor) -> MetricHandlers:
    handlers = MetricHandlers(node)
    node.journal.observers.append(partial(count_event, handlers.counted))
    return handlers


METRICS: Feature[MetricHandlers] = Feature(
    "metrics", _open, operations=(Operation("metrics", "metrics", agents="allowed"),)
)
