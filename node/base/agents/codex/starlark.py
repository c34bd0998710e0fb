"""A bounded interpreter for Starlark, the language of Codex's ``.rules`` files.

Its syntax is a part of Python's. A program reaches only plain values and the functions listed here. Where Python would
give another result than Starlark, such as for the text of a list, the program is refused.
"""

from __future__ import annotations

import ast
import operator
import re
import warnings
from collections import ChainMap
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Any

_Scope = ChainMap[str, Any]
_OPERATORS: dict[type, Callable[..., Any]] = {
    ast.Add: operator.add,
    ast.Sub: operator.sub,
    ast.Mult: operator.mul,
    ast.Div: operator.truediv,
    ast.FloorDiv: operator.floordiv,
    ast.Mod: operator.mod,
    ast.BitOr: operator.or_,
    ast.BitAnd: operator.and_,
    ast.BitXor: operator.xor,
    ast.USub: operator.neg,
    ast.Not: operator.not_,
    ast.Eq: operator.eq,
    ast.NotEq: operator.ne,
    ast.Lt: operator.lt,
    ast.LtE: operator.le,
    ast.Gt: operator.gt,
    ast.GtE: operator.ge,
    ast.In: lambda item, container: item in container,
    ast.NotIn: lambda item, container: item not in container,
}
_METHODS: dict[type, str] = {
    str: "capitalize count endswith find format index isalnum isalpha isdigit islower isspace isupper join lower "
    "lstrip partition removeprefix removesuffix replace rfind rindex rpartition rsplit rstrip split splitlines "
    "startswith strip title upper",
    list: "append clear extend index insert pop remove",
    dict: "clear get items keys pop setdefault update values",
}
_PLAIN_FUNCTIONS = (abs, all, any, bool, chr, dict, int, len, list, max, min, ord, sorted, tuple)
_TYPE_NAMES = {"str": "string"} | {name: name for name in ("list", "dict", "tuple", "int", "bool", "NoneType")}
_PLACEHOLDERS = {"format": r"\{\{|\}\}|\{\w*\}|[^{}]", "%": r"%[sd%]|[^%]"}
"""What a template may consist of. Python's further forms would reach attributes, or pad without a bound."""


def run_starlark(text: str, functions: Mapping[str, Callable[..., None]], steps_max: int) -> None:
    """Run a program that may call some functions; raises ValueError if it fails, or takes too many steps."""
    interpreter = _Interpreter(steps_max)
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            statements = ast.parse(text).body
        interpreter.run(statements, interpreter.new_scope(functions))
    except (SyntaxError, TypeError, LookupError, AttributeError, ArithmeticError, RecursionError, MemoryError) as error:
        raise ValueError("the program is not understood") from error


class _Interpreter:
    def __init__(self, steps_max: int) -> None:
        self._steps_left = steps_max

    def new_scope(self, functions: Mapping[str, Callable[..., None]]) -> _Scope:
        built_in: dict[str, Callable[..., Any]] = {function.__name__: function for function in _PLAIN_FUNCTIONS}
        built_in |= {
            "enumerate": lambda *args: list(enumerate(*args)),
            "reversed": lambda items: list(items)[::-1],
            "zip": lambda *args: list(zip(*args, strict=False)),
            "range": self._range,
            "str": _text,
            "type": lambda value: _TYPE_NAMES[type(value).__name__],
            **functions,
        }
        return ChainMap({}, {name: partial(self._call, function) for name, function in built_in.items()})

    def run(self, statements: list[ast.stmt], scope: _Scope) -> tuple[type, Any] | None:
        """Run a block; returns the kind of statement that has left it early, with its value."""
        for statement in statements:
            self._spend(1)
            if jump := self._run(statement, scope):
                return jump
        return None

    def _run(self, statement: ast.stmt, scope: _Scope) -> tuple[type, Any] | None:
        match statement:
            case ast.Expr(value):
                self._value(value, scope)
            case ast.Assign([target], value) | ast.AnnAssign(target, _, ast.expr() as value):
                self._assign(target, self._value(value, scope), scope)
            case ast.AugAssign(ast.Name() | ast.Subscript(ast.Name(), ast.Name() | ast.Constant()) as target, op):
                left = self._value(target, scope)
                right = self._value(statement.value, scope)
                if isinstance(left, list) and isinstance(op, ast.Add):
                    self._call(left.extend, right)  # Other names of the list see it too.
                else:
                    self._assign(target, self._operate(op, left, right), scope)
            case ast.If(test, body, otherwise):
                return self.run(body if self._value(test, scope) else otherwise, scope)
            case ast.For(target, items, body, []):
                for item in self._call(list, self._value(items, scope)):
                    self._assign(target, item, scope)
                    jump = self.run(body, scope)
                    if jump and jump[0] is not ast.Continue:
                        return jump if jump[0] is ast.Return else None
            case ast.FunctionDef(name, parameters, body, []):
                scope[name] = self._function(parameters, body, scope)
            case ast.Return(result):
                return ast.Return, self._value(result, scope) if result else None
            case ast.Break() | ast.Continue():
                return type(statement), None
            case ast.Pass():
                pass
            case _:
                raise ValueError("an unknown statement")
        return None

    def _assign(self, target: ast.expr, value: Any, scope: _Scope) -> None:
        self._spend(1)
        match target:
            case ast.Name(name):
                scope[name] = value
            case ast.Tuple(targets) | ast.List(targets):
                for inner, item in zip(targets, value, strict=True):
                    self._assign(inner, item, scope)
            case ast.Subscript(container, key):
                self._call(partial(operator.setitem, self._value(container, scope)), self._value(key, scope), value)
            case _:
                raise ValueError("an unknown target")

    def _value(self, node: ast.expr, scope: _Scope) -> Any:
        self._spend(1)
        evaluate = partial(self._value, scope=scope)
        match node:
            case ast.Constant(str() | int() | float() | None as value):
                return value
            case ast.Name(name):
                return scope[name]
            case ast.List(items):
                return [evaluate(item) for item in items]
            case ast.Tuple(items):
                return tuple(evaluate(item) for item in items)
            case ast.Dict(keys, values):
                pairs = zip(filter(None, keys), values, strict=True)  # Starlark has no ** here, which lacks a key.
                return self._call(dict, [(evaluate(key), evaluate(item)) for key, item in pairs])
            case ast.ListComp(item, clauses):
                return [self._value(item, inner) for inner in self._loop(clauses, scope.new_child())]
            case ast.DictComp(key, item, clauses):
                return self._call(dict, evaluate(ast.ListComp(ast.Tuple([key, item]), clauses)))
            case ast.JoinedStr(parts):
                return self._call("".join, [evaluate(part) for part in parts])
            case ast.FormattedValue(inner, -1, None):
                return self._call(_text, evaluate(inner))
            case ast.Lambda(parameters, body):
                return self._function(parameters, [ast.Return(body)], scope)
        return self._operation(node, scope)

    def _operation(self, node: ast.expr, scope: _Scope) -> Any:
        evaluate = partial(self._value, scope=scope)
        match node:
            case ast.BinOp(left, op, right) | ast.Compare(left, [op], [right]):
                return self._operate(op, evaluate(left), evaluate(right))
            case ast.UnaryOp(unary, operand):
                return self._call(_OPERATORS[type(unary)], evaluate(operand))
            case ast.BoolOp(connective, operands):
                for operand in operands:
                    result = evaluate(operand)
                    if bool(result) == isinstance(connective, ast.Or):
                        break
                return result
            case ast.IfExp(test, then, otherwise):
                return evaluate(then if evaluate(test) else otherwise)
            case ast.Subscript(container, ast.Slice(lower, upper, step)):
                whole = evaluate(container)
                bounds = [evaluate(bound) if bound else None for bound in (lower, upper, step)]
                return self._call(operator.getitem, whole, slice(*bounds))
            case ast.Subscript(container, key):
                return self._call(partial(operator.getitem, evaluate(container)), evaluate(key))
            case ast.Attribute(receiver, name):
                return partial(self._call_method, evaluate(receiver), name)
            case ast.Call():
                return self._call_node(node, scope)
        raise ValueError("an unknown expression")

    def _loop(self, clauses: list[ast.comprehension], scope: _Scope) -> Iterator[_Scope]:
        if not clauses:
            yield scope
            return
        for item in self._call(list, self._value(clauses[0].iter, scope)):
            self._assign(clauses[0].target, item, scope)
            if all(self._value(condition, scope) for condition in clauses[0].ifs):
                yield from self._loop(clauses[1:], scope)

    def _call_node(self, call: ast.Call, scope: _Scope) -> Any:
        function = self._value(call.func, scope)
        args: list[Any] = []
        for argument in call.args:
            if isinstance(argument, ast.Starred):
                args += self._call(list, self._value(argument.value, scope))
            else:
                args.append(self._value(argument, scope))
        kwargs: dict[str, Any] = {}
        for keyword in call.keywords:
            value = self._value(keyword.value, scope)
            kwargs |= {keyword.arg: value} if keyword.arg else self._call(dict, value)
        return function(*args, **kwargs)

    def _function(self, parameters: ast.arguments, body: list[ast.stmt], scope: _Scope) -> Callable[..., Any]:
        positional = [parameter.arg for parameter in (*parameters.posonlyargs, *parameters.args)]
        keyword_only = [parameter.arg for parameter in parameters.kwonlyargs]
        names = [*positional, *keyword_only]
        given = [*parameters.defaults, *parameters.kw_defaults]
        with_default = zip(names[len(names) - len(given) :], given, strict=True)
        defaults = {name: self._value(default, scope) for name, default in with_default if default}
        self._spend(len(names))

        def call(*args: Any, **kwargs: Any) -> Any:
            self._spend(len(names))
            named = {**defaults, **dict(zip(positional, args, strict=False)), **kwargs}
            local = {name: named.pop(name) for name in names}
            if parameters.vararg:
                local[parameters.vararg.arg] = args[len(positional) :]
            if parameters.kwarg:
                local[parameters.kwarg.arg] = named
            jump = self.run(body, scope.new_child(local))
            return jump[1] if jump else None

        return call

    def _operate(self, op: ast.AST, left: Any, right: Any) -> Any:
        if isinstance(op, ast.Mod) and isinstance(left, str):
            values = right if isinstance(right, tuple) else (right,)
            _check_template("%", left, *values)
        if isinstance(op, ast.Mult):
            for repeated, times in ((left, right), (right, left)):
                if isinstance(repeated, str | list | tuple):
                    self._spend(len(repeated) * max(times, 0))
        return self._call(_OPERATORS[type(op)], left, right)

    def _call_method(self, receiver: Any, name: str, /, *args: Any, **kwargs: Any) -> Any:
        if name not in _METHODS[type(receiver)].split():
            raise ValueError("an unknown method")
        # The result of replace or join, and the time of a search, grow with this product.
        self._spend(len(receiver) // 16 * self._weigh((args, kwargs)))
        if name == "format":
            _check_template(name, receiver, *args, *kwargs.values())
        result = self._call(getattr(receiver, name), *args, **kwargs)
        return self._call(list, list(result)) if name in ("items", "keys", "values") else result

    def _range(self, *bounds: int) -> list[int]:
        numbers = range(*bounds)
        self._spend(len(numbers))
        return list(numbers)

    def _call(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        """Call one of Python's functions, whose time and result are bounded by the weight of its arguments."""
        self._weigh((args, kwargs))
        return function(*args, **kwargs)

    def _weigh(self, value: Any) -> int:
        """Spend and return the steps for reading all of a value. Shared parts count each time."""
        own = 1
        if isinstance(value, str):
            own += len(value) // 16
        elif isinstance(value, int):
            own += value.bit_length() // 16
        self._spend(own)
        if isinstance(value, dict):
            value = list(value.items())
        return own + sum(map(self._weigh, value)) if isinstance(value, list | tuple) else own

    def _spend(self, steps: int) -> None:
        self._steps_left -= steps
        if self._steps_left < 0:
            raise ValueError("too many steps")


def _text(value: object) -> str:
    if not isinstance(value, str | int | None):
        raise ValueError("Starlark writes this value in another way")
    return str(value)


def _check_template(kind: str, template: str, *values: object) -> None:
    if re.sub(_PLACEHOLDERS[kind], "", template):
        raise ValueError("an unknown placeholder")
    for value in values:
        _text(value)
