"""Finds the structs of the codec in the source, and describes their shapes in the same words on every Python."""

from __future__ import annotations

import ast
import dataclasses
import functools
import importlib
import inspect
import typing
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from types import ModuleType
from typing import Annotated, Any

from mesh.base.codec import Count, Range, Registry, Size, decode_or_none, decode_untrusted, encode

ROOT = Path(__file__).parents[2]
MESSAGES_PACKAGE = "node.base.messages"


@functools.cache
def modules() -> list[ModuleType]:
    """Import the modules of messages, and all others that use the codec."""
    found = []
    for package in ("mesh", "node", "hive", "query"):
        for path in sorted((ROOT / package).rglob("*.py")):
            name = ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__")
            if name.startswith(MESSAGES_PACKAGE) or b"from mesh.base.codec import" in path.read_bytes():
                found.append(importlib.import_module(name))
    return found


def registries() -> set[Registry]:
    return {value for module in modules() for value in vars(module).values() if isinstance(value, Registry)}


def name_of(struct: type) -> str:
    return f"{struct.__module__}.{struct.__name__}"


def is_dataclass_type(value: Any) -> bool:
    return isinstance(value, type) and dataclasses.is_dataclass(value)


@functools.cache
def _hints(struct: type) -> dict[str, Any]:
    return typing.get_type_hints(struct, include_extras=True)


def _parts(annotation: Any) -> Iterator[Any]:
    yield annotation
    for argument in typing.get_args(annotation):
        yield from _parts(argument)


def _describe(annotation: Any, nested: Callable[[type], str]) -> str:
    """Describe a field's type; raises TypeError if the codec cannot carry it."""
    arguments = typing.get_args(annotation)
    if annotation is bool:
        return "bool"
    if is_dataclass_type(annotation):
        return nested(annotation)
    if typing.get_origin(annotation) is Annotated:
        inner, bound = arguments[:2]
        while hasattr(inner, "__supertype__"):
            inner = inner.__supertype__
        if isinstance(bound, Count):
            return f"list({_describe(typing.get_args(inner)[0], nested)}, {bound.high})"
        if isinstance(bound, Range | Size):
            return f"{inner.__name__}({bound.low}, {bound.high})"
    elif len(arguments) == 2 and type(None) in arguments:
        (inner,) = (argument for argument in arguments if argument is not type(None))
        return f"{_describe(inner, nested)}?"
    raise TypeError(annotation)


def _plain(value: Any) -> Any:
    if dataclasses.is_dataclass(value):
        value = tuple(getattr(value, field.name) for field in dataclasses.fields(value))
    return [_plain(item) for item in value] if isinstance(value, tuple) else value


def fields_of(struct: type, nested: Callable[[type], str]) -> list[str]:
    """Describe each field by its name, type, bounds and default; ``nested`` describes a struct within it."""
    described = []
    for field in dataclasses.fields(struct):
        text = f"{field.name}: {_describe(_hints(struct)[field.name], nested)}"
        if field.default is not dataclasses.MISSING:
            text += f" = {_plain(field.default)!a}"
        elif field.default_factory is not dataclasses.MISSING:
            text += f" = {_plain(field.default_factory())!a}"
        if "later" in field.metadata:
            text += " later"
        described.append(text)
    return described


def shape(struct: type) -> str:
    """Describe a struct with all that it contains. Names of classes and modules are left out, so they may change."""
    return f"[{'; '.join(fields_of(struct, shape))}]"


def with_nested(structs: Iterable[type]) -> set[type]:
    found, waiting = set(), list(structs)
    while waiting:
        struct = waiting.pop()
        if struct not in found:
            found.add(struct)
            waiting += [part for hint in _hints(struct).values() for part in _parts(hint) if is_dataclass_type(part)]
    return found


def _can_carry(value: Any) -> bool:
    try:
        return is_dataclass_type(value) and bool(shape(value))
    except (TypeError, NameError, AttributeError, RecursionError):  # Hints may name what only mypy imports.
        return False


def _has_bound(struct: type) -> bool:
    return any(isinstance(part, Count | Range | Size) for hint in _hints(struct).values() for part in _parts(hint))


def tagged() -> set[type]:
    """Return the messages of all registries, and the structs within them."""
    return with_nested(struct for registry in registries() for struct in registry.tags.values())


@functools.cache
def untagged() -> set[type]:
    """Return all other structs: bodies of records, signed and stored data, and what travels in chunks."""
    classes = {value for module in modules() for value in vars(module).values() if is_dataclass_type(value)}
    bounded = filter(_has_bound, filter(_can_carry, classes))
    return with_nested([*bounded, *coded_without_tag()]) - tagged()


def enumerations() -> set[str]:
    """Describe the lists of words beside the messages, of which a field holds one word or its position."""
    return {
        ascii(value)
        for module in modules()
        if module.__name__.startswith(MESSAGES_PACKAGE)
        for value in vars(module).values()
        if type(value) is tuple and value and all(isinstance(word, str) for word in value)
    }


@functools.cache
def coded_without_tag() -> set[type]:
    """Return the structs that the source encodes or decodes by themselves, as all stored, signed or hashed ones are."""
    return {value for module in modules() for value in _coded_in(module) if _can_carry(value)}


def _coded_in(module: ModuleType) -> Iterator[Any]:
    names = vars(module)
    decoders = {name for name, value in names.items() if value is decode_untrusted or value is decode_or_none}
    if not decoders and names.get("encode") is not encode:
        return
    for call in ast.walk(ast.parse(inspect.getsource(module))):
        if not (isinstance(call, ast.Call) and isinstance(call.func, ast.Name) and call.args):
            continue
        first = call.args[0]
        if call.func.id == "encode" and isinstance(first, ast.Call):
            yield names.get(ast.unparse(first.func))
        elif call.func.id in decoders and ast.unparse(first) in names:
            yield names[ast.unparse(first)]
        elif call.func.id in decoders:  # A variable holds the class, so it may be any that the module names.
            yield from (value for value in names.values() if _can_carry(value) and _has_bound(value))
