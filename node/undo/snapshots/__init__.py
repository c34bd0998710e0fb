"""Snapshots of a project's uncommitted state around each call of an agent, from which ``undo`` knows what it changed.

Start at ``recorder``. It has ``scan`` find what changed in a work tree and ``changes`` decide whose change that is, and
keeps both in a ``tree_store``. Hooks run these twice a call, so they import nothing slow until they need git.

A change belongs to every call that is open when it is seen, unless an edit names the file. Snapshots are written
without fsync, so each file's hash is checked before it is restored.
"""
