"""Widgets for the main pane of the full-screen view."""
