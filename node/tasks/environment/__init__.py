"""A project's environment: the installs that its lock files need, and the worker's toolchains and
registries for them.
"""
