"""Inbox items of ordinary agent sessions: permission prompts, questions, proposals and problems."""
