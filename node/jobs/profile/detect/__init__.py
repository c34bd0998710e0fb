"""Finds candidates for a repository's profile in its CI files and manifests, without a model and without running
anything.
"""
