"""The resources of a node's process, and the lines of its log that a soak does not explain."""

from __future__ import annotations

import json
import os
import re
from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import psutil

from tests.soak.fleet import Machine

EXPLAINED = {
    r"starting, pid \d+|stopped": "the start and the end of the soak",
    r"\w+ joined by invite \w+": "the machines are paired",
    r"link to \w+ is (up|down).*": "links are cut, and replaced when both ends dial at once",
    r"sleep cannot be prevented while tasks run: .*": "this machine has no login manager; said once by each node",
    r"a circuit asked for by \w+ is refused: .*": (
        "during a cut, machines ask for relays that have lost their link too, or ask too often"
    ),
    r"terminal\.type refused \(late\).*": "keys met a cut link or a busy machine, and are never typed late",
    r"a request for a report failed: .*": "a report waits only 5 s for a machine behind a cut link, or a busy one",
    (
        r"a question of another machine about holds failed: the channel ended: the other side closed it"
    ): "its page was closed, or its wait ended",
    r"the cancellation of task \w+ could not be sent yet: .*": (
        "a task is cancelled during a cut; it is sent again afterwards"
    ),
    r"circuit .* is closed: .*": "a relayed link ends when a direct one is back",
}
"""Messages of the level ``info`` that the soak's own acts cause, with the reason."""
_SUMMARY = re.compile(r"(\d+) more like: (.*)")


class Sample(NamedTuple):
    """Resources of one node; its memory is without the pages of files, which the system can take back and so hide a
    leak.
    """

    resident_kb: int
    descriptors: int
    threads: int
    children: int
    disk_kb: int
    cpu_s: float


def sample(machine: Machine) -> Sample:
    """Measure a node; its processor time includes that of its ended children."""
    process, blocks = psutil.Process(machine.pid), 0
    for folder, _, names in os.walk(machine.node.home):
        for name in (".", *names):
            with suppress(FileNotFoundError):
                blocks += os.lstat(f"{folder}/{name}").st_blocks
    children = len(process.children(recursive=True))
    memory = process.memory_info()
    return Sample(
        (memory.rss - memory.shared) >> 10,
        process.num_fds(),
        process.num_threads(),
        children,
        blocks // 2,
        round(sum(process.cpu_times()[:4]), 2),
    )


def open_files(machine: Machine) -> Counter[str]:
    """Count a node's descriptors by what they refer to, to name a leak."""
    found = Counter[str]()
    for entry in Path(f"/proc/{machine.pid}/fd").glob("*"):
        with suppress(FileNotFoundError):
            found[re.sub(r":\[\d+\]", "", str(entry.readlink()))] += 1
    return found


def sort_log_lines(folder: Path) -> tuple[Counter[str], Counter[str]]:
    """Count the explained lines of all logs by their reason, and the others, with everything on stderr and all dumped
    stacks, by their text.
    """
    explained, others = Counter[str](), Counter[str]()
    for path in folder.glob("*/log/node.log*"):
        for line in map(json.loads, path.read_text().splitlines()):
            text, count = line["text"], 1
            if summary := _SUMMARY.fullmatch(text):
                text, count = re.sub(r"%[sdr]", "0", summary[2]), int(summary[1])
            reason = next((reason for pattern, reason in EXPLAINED.items() if re.fullmatch(pattern, text)), None)
            if reason and line["level"] == "info":
                explained[reason] += count
            else:
                others[f"{line['level']} {line['room']}: {text} {line.get('error', '')}".strip()] += count
    for path in (*folder.glob("*.stderr"), *folder.glob("*/log/stacks.log")):
        others.update(
            f"{path.name}: {line}" for line in path.read_text().splitlines() if not line.startswith("starting, pid ")
        )
    return explained, others
