"""Commands for questions about a project: its index, its server, and who may ask."""
