"""The programs that an agent starts, and the node's end of them. It imports only ``undo`` and ``base``.

``start`` and ``program`` are the hook; ``gate`` decides about tool calls, ``undo`` finds out what a call
discards, ``mcp`` serves the agents' tools, ``plugins`` installs all this, and ``server`` receives events in the node.
Start with ``program``. The hook and the MCP server load only the standard library, so this file holds no code.

The hook reads rules, pauses and exhausted limits from files, so they apply while the node is down.
"""
