"""Inbox items of sessions and of the node itself: their texts and digests, and the table of the open ones."""
