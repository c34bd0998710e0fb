"""Incremental reading of the agents' transcripts into ``sessions.db``.

Only new bytes are read; a file that was replaced or has shrunk is read again. inotify or polling finds the changes of
running sessions, and a slow scan in the background all others. Unknown rows and invalid fields are ignored, and a line
that is no JSON or too long is skipped and counted. Titles and replies are redacted before they are stored.

Each agent's part ``sessions`` says where its files are, and parses them.
"""
