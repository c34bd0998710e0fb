"""The ways by which a text reaches a running session, shared by ``say`` and mail. Start with ``service``."""
