"""Folders, lock and log of one node."""
