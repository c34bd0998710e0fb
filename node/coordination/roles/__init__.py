"""Roles: the names by which sessions are addressed.

The binding and lookup of a role:

1. An operation's caller becomes a ``Party`` by its parent processes (``caller``, ``proof``).
2. Bindings are stored where the session runs, in a file that the hook reads too (``service``). Pure rules decide who
   has which (``bindings``), and the role travels in the session's record.
3. Each machine resolves addresses from those records (``service``, ``address``). Orders, and roles without a session,
   go over a channel (``orders``).
"""
