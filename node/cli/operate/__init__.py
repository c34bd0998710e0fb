"""Commands for the dashboard and for operating a node."""
