"""Collects the files and ports that a clone's question names."""

from __future__ import annotations

import os
from pathlib import Path

from trio.to_thread import run_sync

from node.base.git.command import Git
from node.base.git.repository import find_repository
from node.base.messages.access import REACHED_PORTS_MAX
from node.base.system.files import read_plain
from node.tasks.environment.detect import upwards
from node.tasks.environment.services import SERVICE_FILES, service_ports_untrusted
from node.tasks.requester.submit import folder_in
from node.tasks.requester.unsent import find_offers

_SETTINGS_BYTES_MAX = 256 << 10


async def offers_json(git: Git, cwd: Path) -> dict[str, object]:
    """List the unsent files and the local ports that commands in a folder may need; others need their flags."""
    repository = await find_repository(git, cwd)
    if repository is None:
        return {"paths": [], "ports": []}
    start = os.fsdecode(folder_in(repository.top, cwd))
    offers = await find_offers(git, repository, start)
    files = {repository.top / folder / name for folder in upwards(start) for name in SERVICE_FILES}
    files |= {repository.top / one.path for one in offers if one.kind == "env"}
    return {
        "paths": [{"path": one.path, "kind": one.kind, "bytes": one.size_bytes} for one in offers],
        "ports": await run_sync(_ports_in, files),
    }


def _ports_in(files: set[Path]) -> list[int]:
    contents = {file: read_plain(file, _SETTINGS_BYTES_MAX, follow=True) or b"" for file in files}
    own = {file: one for file, one in contents.items() if file.suffix not in (".example", ".yml", ".yaml")}
    ports: set[int] = set()
    for file, content in contents.items():
        ports |= service_ports_untrusted(content, () if file in own else own.values())
    return sorted(ports)[:REACHED_PORTS_MAX]
