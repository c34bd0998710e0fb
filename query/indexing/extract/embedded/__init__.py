"""Prose inside data files: the Markdown cells of notebooks, and the descriptions of OpenAPI files."""
