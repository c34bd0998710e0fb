"""Composition of the HTTP interface, metrics, updates and backups."""
