"""``deny``: the short form of ``inbox answer NAME deny``."""

from node.cli.commands.inbox.answer import register

__all__ = ["register"]
