"""Brakes: spending, limits on it, quota and holds."""
