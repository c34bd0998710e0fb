"""The full-screen view of the fleet: a Textual client of the control socket.

A view lists what can be done as commands (``keys.Command``), and never names a key. Its keys, hints and menu all come
from that list.
"""
