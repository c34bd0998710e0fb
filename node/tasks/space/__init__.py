"""Keeps all that this machine stores within one disk budget.

``survey`` lists the stored items, :mod:`node.base.storage.disk_budget` chooses among them, and ``keeper`` deletes.
``notices`` tells the owners of deleted output.
"""
