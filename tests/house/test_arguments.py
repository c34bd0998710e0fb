"""The node reads exactly the declared arguments of ``run``, ``delegate`` and ``apply``.

A node ignores an argument that it does not know, so a misspelt read would silently drop an option.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator
from pathlib import Path
from typing import get_type_hints

from node.base.replies.requests import ApplyArgs, TaskArgs

ROOT = Path(__file__).parents[2]
SOURCES = [*sorted((ROOT / "node/tasks").rglob("*.py")), ROOT / "node/terminals/reach/watched_port.py"]
SOURCES.append(ROOT / "node/base/operations/questions.py")
READERS = ("flag", "text", "texts", "optional_text", "integer", "optional_integer", "args.get")
OF_OTHER_OPERATIONS = {
    "cluster_handlers.py": {"add", "remove"},
    "handlers.py": {"input", "say", "logs", "wait", "task", "list_tasks"},
    "requester/files/change_answer.py": {"show_or_change"},
    "result_handlers.py": {"apply_artifacts", "_write_received", "_refuse_unless_kept"},
    "several/handlers.py": {"follow"},
    "step/step_socket.py": {"run_step_socket"},
}
"""The functions below ``node/tasks`` that read a call of another operation."""


def functions_of(path: Path) -> Iterator[ast.FunctionDef | ast.AsyncFunctionDef]:
    text = path.read_text()
    if "call" not in text:
        return
    for statement in ast.parse(text).body:
        members = statement.body if isinstance(statement, ast.ClassDef) else [statement]
        for member in members:
            if isinstance(member, ast.FunctionDef | ast.AsyncFunctionDef):
                yield member


def names_read(function: ast.AST) -> tuple[set[str], set[str]]:
    """Return the names that a function asks a call for, and its texts if it also asks for a name that it computes."""
    readers = []
    asked = set()
    texts = set()
    for node in ast.walk(function):
        match node:
            case ast.Constant(str(text)):
                texts.add(text)
            case ast.Attribute() if is_reader(node):
                readers.append(node)
            case ast.Compare(ast.Constant(str(name)), [ast.In() | ast.NotIn()], [ast.Attribute(attr="args")]):
                asked.add(name)
    for node in ast.walk(function):
        match node:
            case ast.Call(reader, [ast.Constant(str(name)), *_]) if reader in readers:
                asked.add(name)
                readers.remove(reader)
            case ast.Call(ast.Name("words_of" | "_variables"), [_, ast.Constant(str(name))]):
                asked.add(name)
    if readers:
        return asked, texts
    return asked, set()


def is_reader(node: ast.Attribute) -> bool:
    if node.attr not in (*READERS, "get"):
        return False
    return ast.unparse(node).endswith(tuple(f"call.{reader}" for reader in READERS))


def test_the_node_reads_each_declared_argument_and_no_other():
    declared = {*get_type_hints(TaskArgs), *get_type_hints(ApplyArgs)}
    undeclared = {}
    read = set()
    for path in SOURCES:
        others = OF_OTHER_OPERATIONS.get(path.as_posix().partition("node/tasks/")[2], set())
        for function in functions_of(path):
            asked, candidates = names_read(function)
            read |= asked | candidates
            if function.name not in others and asked - declared:
                undeclared[f"{path.name}: {function.name}"] = asked - declared
    assert undeclared == {}, "declare these in node/base/replies/requests.py, or add to OF_OTHER_OPERATIONS"
    assert declared - read == set()
