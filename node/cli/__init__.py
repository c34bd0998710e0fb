"""The command line and the full screen (``fleet tui``). It may import every room, and loads only what a command needs.

Most commands call an operation of the running node, and print its result. Start with ``entry``, which lists them.
"""
