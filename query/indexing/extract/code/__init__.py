"""Extractors for source code: docstrings, doc comments and public signatures, never bodies."""
