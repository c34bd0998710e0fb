"""``allow``: the short form of ``inbox answer NAME allow``."""

from node.cli.commands.inbox.answer import register

__all__ = ["register"]
