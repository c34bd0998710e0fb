"""Connects jobs to the node, and handles their commands."""
