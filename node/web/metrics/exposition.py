"""Writes samples in the text format of Prometheus. Imported at the first scrape, since the library costs memory."""

from __future__ import annotations

from collections.abc import Iterator

from prometheus_client import ProcessCollector, generate_latest
from prometheus_client.metrics_core import CounterMetricFamily, GaugeMetricFamily, Metric

from node.web.metrics.series import SERIES, Values, completed


class _Collector:
    """The samples of one scrape, and on Linux the usual ``process_*`` series."""

    def __init__(self, values: Values) -> None:
        self._values = values

    def collect(self) -> Iterator[Metric]:
        for name, samples in completed(self._values).items():
            series = SERIES[name]
            family = (CounterMetricFamily if series.kind == "counter" else GaugeMetricFamily)(
                name, series.help, labels=list(series.labels)
            )
            for labels, value in samples.items():
                family.add_metric(labels, value)
            yield family
        yield from ProcessCollector(registry=None).collect()


def render(values: Values) -> bytes:
    """Return the body of ``/metrics``."""
    return generate_latest(_Collector(values))
