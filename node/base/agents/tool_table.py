"""Translation of an agent's tool calls into the inner words, by a table of its tools."""

from __future__ import annotations

from node.base.agents.parts.hook import HookPart

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

    from node.base.agents.parts.hook import Json

HARMLESS = ""
"""In place of an inner name: the tool starts no command, and touches none of the user's files."""


class Tool:
    """One tool of an agent.

    Args:
        inner: Its inner name, or HARMLESS.
        kept: Its fields that have their inner name already, or mean nothing to a rule; separated by spaces.
        renamed: The inner name of each other field.
    """

    def __init__(self, inner: str, kept: str = "", /, **renamed: str) -> None:
        self.inner = inner
        self.fields = {name: name for name in kept.split()} | renamed

    def translate(self, given: Json) -> Json:
        """Rename the fields of a call.

        A model can add fields that the agent ignores. These get a prefix, so that a made-up ``workdir`` does not
        mislead the gate.
        """
        fields: Json = {}
        for name, value in given.items():
            inner = self.fields.get(name, f"unknown_{name}")
            if inner == "file_path" and inner in fields:  # Each version of the agent reads another of two fields.
                inner = "paths"
            fields[inner] = value
        return fields


class TranslatingHook(HookPart):
    """The hook of an agent whose tools have other names than the inner ones."""

    tools: Mapping[str, Tool]
    """Every tool that the agent offers its model. Any other keeps its name, and counts as having unknown effects."""
    mcp_separator = ""
    """What stands between server and tool in the agent's name of an MCP tool."""

    def read(self, event: str, fields: Json) -> Json | None:
        """Translate the tool call in an input whose other fields have their inner names."""
        name, given = fields.get("tool_name"), fields.get("tool_input")
        if not isinstance(name, str):
            return fields
        inner, given = self.call(name, given if isinstance(given, dict) else {"input": given}, fields)
        is_harmless = name in self.tools and self.tools[name].inner == HARMLESS
        names = [name, *self._mcp_names(name)]
        return {**fields, "tool_name": inner, "tool_input": given, "tool_aliases": names, "is_harmless": is_harmless}

    def call(self, name: str, given: Json, fields: Json) -> tuple[str, Json]:
        """Return the inner name and input of a call; override it for what the table cannot say."""
        tool = self.tools.get(name)
        return (name, given) if tool is None else (tool.inner or name, tool.translate(given))

    def _mcp_names(self, name: str) -> list[str]:
        """List all that a name may mean, since the names of servers and tools can contain the separator."""
        if name in self.tools:
            return []
        return [f"mcp__{name[:at]}__{name[at + 1 :]}" for at, one in enumerate(name[:256]) if one == self.mcp_separator]


def with_urls(given: Json, field: str) -> Json:
    """Add the fields ``url`` and ``urls`` for the addresses in a free text."""
    import re

    text = str(given.get(field, ""))
    # Once up to a space, and once up to a quote or bracket: it is unknown which of them ends an address.
    short = [url.rstrip(".,;:!?") for url in re.findall(r"(?i)https?://[^\s\"'`<>()]+", text)]
    urls = list(dict.fromkeys([*short, *re.findall(r"(?i)https?://\S+", text)]))
    if not urls:
        return given
    return {"url": urls[0], **given, "urls": urls[1:]} if urls[1:] else {"url": urls[0], **given}
