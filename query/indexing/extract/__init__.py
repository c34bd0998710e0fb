"""Extractors that split files into quotable parts: documents, manifests and source code."""
