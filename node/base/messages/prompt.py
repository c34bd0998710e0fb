"""The limit of a prompt. It stands apart from the messages, which the command line must not load."""

PROMPT_BYTES_MAX = 40 * 1024
"""Bytes of an agent's prompt, because it is part of a signed offer; a longer one is a usage error."""
