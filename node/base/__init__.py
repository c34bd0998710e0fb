"""Mechanisms and formats that several rooms use. It imports no other room.

Start with ``features`` (how the node is put together), ``operations`` (what commands call), ``peers`` (asking other
machines) and ``storage`` (the files of a home). Hooks and executors import parts of it, so this file holds no code.
"""
