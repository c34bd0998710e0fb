"""Finds the structs of the codec in the source, and describes their shapes in the same words on every Python."""

from __future__ import annotations

import dataclasses
import functools
import importlib
import typing
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from types import ModuleType
from typing import Annotated, Any

from mesh.base.codec import Count, Range, Registry, Size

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


def _is_struct(value: Any) -> bool:
    """Tell a struct from other dataclasses: the codec can carry all its fields, and one of them has a bound."""
    try:
        return is_dataclass_type(value) and "(" in shape(value)
    except (TypeError, NameError, AttributeError, RecursionError):  # Hints may name what only mypy imports.
        return False


def tagged() -> set[type]:
    """Return the messages of all registries, and the structs within them."""
    return with_nested(struct for registry in registries() for struct in registry.tags.values())


@functools.cache
def untagged() -> set[type]:
    """Return all other structs: bodies of records, signed and stored data, and what travels in chunks."""
    classes = {value for module in modules() for value in vars(module).values() if is_dataclass_type(value)}
    return with_nested(filter(_is_struct, classes)) - tagged()


def enumerations() -> set[str]:
    """Describe the lists of words beside the messages, of which a field holds one word or its position."""
    return {
        ascii(value)
        for module in modules()
        if module.__name__.startswith(MESSAGES_PACKAGE)
        for value in vars(module).values()
        if type(value) is tuple and value and all(isinstance(word, str) for word in value)
    }
