"""Interrupts: mail that stops or pauses a session."""
