"""Kept workspaces: trees that stay on the worker, with their build output, from one task to the next."""
