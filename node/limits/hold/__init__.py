"""Holds: orders to start nothing new, which every machine of the owner keeps in its own task store."""
