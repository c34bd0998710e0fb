"""Holds only ``start.py``, whose path is written into installed plugins. The server is :mod:`node.hooks.mcp`."""
