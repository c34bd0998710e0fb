"""Roles: the names by which sessions are addressed.

A role is an address within a repository, which clones with the same ``origin`` share. A session has one role, also for
its sub-agents. A role is bound to a session, or to a folder and so to every session that starts below it. The newer of
two bindings wins; a folder's binding applies again when the newer session ends.

Rules can name roles. So agents cannot take or give up such a role, and another machine needs the right ``sessions`` to
reassign it.

Only Codex's log tells which of several sessions in a folder ran ``/clear``. The first call afterwards waits for that
entry, and without it the new session inherits no role.

The binding and lookup of a role:

1. An operation's caller becomes a ``Party`` by its parent processes (``caller``, ``proof``).
2. Bindings are stored where the session runs, in a file that the hook reads too (``service``). Pure rules decide who
   has which (``bindings``), and the role travels in the session's record.
3. Each machine resolves addresses from those records (``service``, ``address``). Orders, and roles without a session,
   go over a channel (``orders``).
"""
