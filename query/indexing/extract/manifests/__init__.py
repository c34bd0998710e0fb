"""Extractors of facts from manifests, task files and CI files. Only listed facts are quoted, never the rest
of a file.
"""
