"""Durable messages between the agent sessions of one owner, on any of their machines.

Secrets are removed before a message is stored. Delivery is at least once: a message comes again if a crash kept it out
of the transcript, or if its session dies before acknowledging it, three times at most. Unread mail follows a role that
moves; if the old machine is unreachable, both sessions may see it. The sender's machine decides whose ``take``
succeeds, and ignores the result of a taker whose time has run out.

The way of ``hivemesh mail send``:

1. The first message loads the code (``open``). The node checks and routes it (``service``, ``directory``), and commits
   it with an entry in an outbox (``transaction``).
2. The reader's machine commits a copy before it confirms (``remote``). The copy's states go back the same way, and pure
   functions merge them (``state``).
3. The sender's machine stays its home: it routes it again when the role moves, grants ``take``, and lets it expire.
"""
