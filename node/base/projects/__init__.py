"""Finds the work tree around a folder, and tells repositories with one project name apart. Hooks import it."""
