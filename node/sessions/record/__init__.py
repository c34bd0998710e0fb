"""Handlers of ``session record``, ``session export`` and ``lesson skills``, which read from any of the owner's
machines.

The way of a recording:

1. The session's machine reads its transcript as a stream of redacted parts (``node.sessions.show.turns``,
   ``handlers``); no node keeps them.
2. The command cuts them into frames (``node.cli.commands.session.record.highlights``) or writes a document
   (``node.cli.commands.session.record.document``). ``fleet tui --record`` copies its frames from the screen
   (``node.cli.tui.recorder``, ``node.cli.commands.session.record.mask``).
3. Every format is written from the same frames (``node.cli.commands.session.record.frames``). Skills use the same
   channel (``node.learning.skills.handlers``, ``node.learning.skills.library``).
"""
