"""What mypy cannot see of the contracts in ``node.base.replies``."""

from __future__ import annotations

import ast
import re
from functools import cache
from pathlib import Path

from node.app import FEATURES
from node.base import replies

NODE = Path(__file__).parents[2] / "node"
UNTYPED = 201
"""The number of operations without a contract. It may only fall."""

CONTRACTS = re.findall(r'(\w+): (?:Contract|Wrapped)\[(.+)\] = \w+\("(.+)"\)', Path(replies.__file__).read_text())
OPERATIONS = {operation.name: operation for feature in FEATURES for operation in feature.operations}


@cache
def users() -> dict[Path, str]:
    sources = {path: path.read_text() for path in NODE.rglob("*.py")}
    return {path: text for path, text in sources.items() if "from node.base import replies" in text}


def test_the_number_of_operations_without_a_type_only_falls():
    untyped = OPERATIONS.keys() - {name for _, _, name in CONTRACTS}
    assert len(untyped) <= UNTYPED, "declare the new operation in node/base/replies/__init__.py"
    assert len(untyped) == UNTYPED, "lower the number"


def test_a_handler_returns_the_type_of_its_contract():
    for constant, reply, name in CONTRACTS:
        [feature] = [path for path, text in users().items() if re.search(rf"Operation\(\s*replies.{constant},", text)]
        handler = OPERATIONS[name].handler
        if handler == "route":  # It passes the call to the job's machine, whose handler has the operation's name.
            handler = name
        signature = rf"async def {handler.rpartition('.')[2]}\(self, call: Call\) -> ([^:]+)"
        sources = [path.read_text() for path in feature.parent.rglob("*.py")]
        returned = {kind.replace("replies.", "").strip() for text in sources for kind in re.findall(signature, text)}
        # A wrapper can add a second shape to the handler's, and a handler can defer its reply with AfterReply.
        assert reply.partition(" | ")[0] in {kind.partition(" | ")[0] for kind in returned}, name


def test_the_types_stand_only_where_python_does_not_evaluate_them():
    for path, text in users().items():
        tree = ast.parse(text)
        for node in ast.walk(tree):
            if "from __future__ import annotations" in text:
                node.annotation = node.returns = None
        for node in ast.walk(tree):
            if (
                isinstance(node, ast.Attribute)
                and getattr(node.value, "id", "") == "replies"
                and node.attr[0].isupper()
            ):
                assert hasattr(replies, node.attr), f"{path}:{node.lineno}: put the type in quotes"
