"""``session``: shows, searches, pauses, moves and records conversations."""
