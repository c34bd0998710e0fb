"""Reports a node that waits for the disk on its event loop's thread, which stalls all links and hooks.

The report is a critical line in the node's log, so the final check of the test's network fails. It covers the time in
which the node serves: before and after that nobody waits for it.
"""

import functools
import logging
import os
import threading
import traceback
from contextlib import asynccontextmanager

from mesh.base.db import Database

ALLOWED = "offline_root.py", "learn_untrusted"
"""A handshake cannot await, and must apply a new expulsion by the root key before it judges the other machine."""

_thread = threading.local()


def _reported(blocking):
    @functools.wraps(blocking)
    def call(*args, **options):
        if getattr(_thread, "is_serving", False):
            stack = [(os.path.basename(frame.filename), frame.name) for frame in traceback.extract_stack(limit=12)]
            if ALLOWED not in stack:
                logging.critical("a sync to disk on the event loop: %s", " > ".join(map(":".join, stack[:-1])))
        return blocking(*args, **options)

    return call


def _add_probe(node):
    """Let an open node answer ``settle``."""
    list_peers = node.handlers["peers"]

    async def answer(call):
        if not call.flag("at_rest"):
            return await list_peers(call)
        from tests.support.startup.at_rest import report  # Late, since some tests check what a node loads.

        return await report(node, is_brief=call.flag("brief"))

    node.handlers["peers"] = answer


def watched(open_node):
    """Wrap ``node.app.open_node``, once in a process."""
    os.fsync = _reported(os.fsync)
    # SQLite syncs by itself.
    Database.__init__ = _reported(Database.__init__)
    Database.write_now = _reported(Database.write_now)

    @asynccontextmanager
    async def open_watched(*args):
        async with open_node(*args) as inside:
            _add_probe(inside.node)
            _thread.is_serving = True
            try:
                yield inside
            finally:
                _thread.is_serving = False

    return open_watched
