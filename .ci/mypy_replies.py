"""A plugin for mypy: ``reply.get("x")`` and ``"x" in reply`` must name a declared field.

mypy accepts any key there, because a TypedDict may have further ones.
"""

from collections.abc import Callable

from mypy.errorcodes import TYPEDDICT_ITEM
from mypy.nodes import CallExpr, ComparisonExpr, MemberExpr
from mypy.plugin import MethodContext, Plugin
from mypy.plugins.default import typed_dict_get_callback
from mypy.typeops import try_getting_str_literals
from mypy.types import NoneType, Type, TypedDictType, flatten_nested_unions, get_proper_types


def _missing_keys(ctx: MethodContext) -> set[str]:
    """Return the keys that this reply lacks. Report those that all other types of its union lack too."""
    if not isinstance(ctx.type, TypedDictType) or not ctx.type.fallback.type.fullname.startswith("node.base.replies."):
        return set()
    receiver = ctx.type
    if isinstance(ctx.context, ComparisonExpr):
        receiver = ctx.api.lookup_type(ctx.context.operands[-1])
    elif isinstance(ctx.context, CallExpr) and isinstance(ctx.context.callee, MemberExpr):
        receiver = ctx.api.lookup_type(ctx.context.callee.expr)
    kinds = [kind for kind in get_proper_types(flatten_nested_unions([receiver])) if isinstance(kind, TypedDictType)]
    missing = set(try_getting_str_literals(ctx.args[0][0], ctx.arg_types[0][0]) or ()) - ctx.type.items.keys()
    for key in sorted(missing):
        if not any(key in kind.items for kind in kinds):
            ctx.api.fail(f'The reply has no key "{key}"', ctx.context, code=TYPEDDICT_ITEM)
    return missing


def _get(ctx: MethodContext) -> Type:
    if not _missing_keys(ctx):
        return typed_dict_get_callback(ctx)
    defaults = [kind for argument in ctx.arg_types[1:] for kind in argument]
    return defaults[0] if defaults else NoneType()


def _contains(ctx: MethodContext) -> Type:
    _missing_keys(ctx)
    return ctx.default_return_type


class RepliesPlugin(Plugin):
    """Checks the two methods on every declared reply."""

    def get_method_hook(self, fullname: str) -> Callable[[MethodContext], Type] | None:
        """Return the check for a method, if it has one."""
        return {"typing.Mapping.get": _get, "typing.Mapping.__contains__": _contains}.get(fullname)


def plugin(version: str) -> type[Plugin]:
    """Return the plugin to mypy."""
    return RepliesPlugin
