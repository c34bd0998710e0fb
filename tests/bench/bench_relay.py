"""The time that two machines behind NATs stay relayed: ``python -m tests.bench.bench_relay``. Needs root."""

from __future__ import annotations

import tempfile
import time
from pathlib import Path

from tests.lan.internet import open_internet
from tests.lan.lab import missing


def until_direct(folder: Path) -> None:
    """Time from the start of a node until it has met the other one, and from there until their link is direct."""
    with open_internet(folder) as net:
        vps = net.host("vps").up()
        mini, laptop = net.host("mini", net.site("home")).up(), net.host("laptop", net.site("cafe", "10.5.0")).up()
        net.pair(vps, mini)
        net.pair(vps, laptop)
        times = [time.perf_counter()]
        for kinds in (("circuit", "direct"), ("direct",)):
            while laptop.link_to(mini) not in kinds:
                assert time.perf_counter() < times[0] + 30, "no direct link"
                time.sleep(0.01)
            times.append(time.perf_counter())
    joined, met, direct = times
    print(f"NATs that keep ports: circuit {met - joined:.1f} s after joining, direct {direct - met:.2f} s later")


def main() -> None:
    if reason := missing():
        print(f"relayed to direct: not measured, {reason}")
        return
    with tempfile.TemporaryDirectory() as folder:
        until_direct(Path(folder))


if __name__ == "__main__":
    main()
