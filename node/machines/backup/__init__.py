"""Sealed backups of a home, and their restoration."""
