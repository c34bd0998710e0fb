"""The targets of ``move``."""

from __future__ import annotations

import json
import os

from mesh.base.errors import PeerFault
from node.base.agents.claude.move import ClaudeFolders
from node.base.agents.claude.move_rows import ClaudeRows, clean_sidecar_untrusted
from node.base.agents.codex.move_rows import CodexRows
from node.base.messages.move import MOVE_MESSAGES, Offer, Tree
from node.base.messages.transfer import PackEnd
from node.terminals.move.receive_tree import check_tree_untrusted
from tests.fuzz.target import Target

_CLAUDE = (
    b'{"parentUuid":null,"type":"attachment","uuid":"a","attachment":{"type":"hook_success"}}\n'
    b'{"parentUuid":"a","type":"user","uuid":"b","permissionMode":"auto","cwd":"/x","message":{"role":"user","content":"\\ud83d"}}\n'
    b'{"type":"system","subtype":"compact_boundary","uuid":"c","compactMetadata":{"kept":{"tail":"a","uuids":["a","b"]}}}\n'
)
_CODEX = (
    b'{"timestamp":"t","ordinal":0,"type":"session_meta","payload":{"id":"x"}}\n'
    b'{"timestamp":"t","ordinal":1,"type":"response_item","payload":{"role":"user","content":[{"text":"hi"}]}}\n'
    b'{"timestamp":"t","ordinal":2,"type":"compacted","payload":{"replacement_history":[{"role":"developer"}]}}\n'
)


def _rows(data: bytes) -> None:
    lines = data.split(b"\n")
    for rows in (ClaudeRows("s", "/here"), CodexRows("s", "/here", "s", "")):
        rows.have(lines[-1])
        for line in filter(None, map(rows.take_untrusted, lines)):
            assert line.count(b"\n") == 1
            assert "permissionMode" not in json.loads(line)


def _name(data: bytes) -> None:
    name = data.decode(errors="replace")
    ClaudeFolders(()).check_name_untrusted(name)
    assert os.path.normpath(f"/in/{name}") == f"/in/{name}"


def _tree(data: bytes) -> None:
    offer = MOVE_MESSAGES.decode_untrusted(data, bytes_max=1 << 16)
    if not isinstance(offer, Offer) or offer.tree is None:
        raise PeerFault("no tree")
    check_tree_untrusted(offer.tree)
    assert (os.path.normpath(os.path.join(b"/in", offer.tree.folder)) + b"/").startswith(b"/in/")


_OFFER = MOVE_MESSAGES.encode(
    Offer(bytes(16), bytes(16), "shop", "api", Tree((40 * "a",), 40 * "b", "main", b"src/cart", PackEnd()))
)
MOVE: dict[str, Target] = {
    "node.base.agents.move_rows.RowFilter.take_untrusted": Target(
        _rows, (_CLAUDE, _CODEX), through=("node.base.agents.move_rows.parse_row_untrusted",)
    ),
    "node.base.agents.claude.move_rows.clean_sidecar_untrusted": Target(
        clean_sidecar_untrusted, (b'{"agentType":"Explore","permissionMode":"auto"}',)
    ),
    "node.base.agents.move_files.AgentFolders.check_name_untrusted": Target(
        _name, (b"subagents/agent-a1.meta.json", b"tool-results/a.txt")
    ),
    "node.terminals.move.receive_tree.check_tree_untrusted": Target(_tree, (_OFFER,)),
}
