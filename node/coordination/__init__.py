"""Agents that work together. It imports ``limits`` and below.

``roles`` gives sessions addresses, ``mail`` carries messages between them, and ``claims`` keeps them out of each
other's files. ``interrupts`` and ``handoffs`` are mail that the node acts on; ``tools`` lets agents submit work. Start
with ``mail/service``.
"""
