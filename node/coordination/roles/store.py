"""The file of this machine's bindings, which the hook reads too, for rules that name a role."""

from __future__ import annotations

import logging
from dataclasses import asdict, fields

from node.base.storage.state_file import Json, StateFile
from node.coordination.roles.bindings import Binding

_log = logging.getLogger(__name__)


def bindings_file(path: str) -> StateFile[list[Binding]]:
    """Read the bindings; none if the file is missing or damaged."""
    file = StateFile[list[Binding]](path, [], _decode, lambda bindings: {"bindings": [asdict(one) for one in bindings]})
    if file.damaged:
        _log.error("%s is damaged, so no role is bound", path)
    return file


def _decode(stored: Json) -> list[Binding]:
    known = {field.name for field in fields(Binding)}
    return [Binding(**{name: row[name] for name in known & row.keys()}) for row in stored.get("bindings", ())]
