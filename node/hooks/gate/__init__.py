"""The gate: one decision for every tool call of an agent. It runs in the hook's process, so it uses only the standard
library.
"""
