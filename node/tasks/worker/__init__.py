"""Accepts offered tasks, queues and runs them, and sends the results back. Runs in the daemon of the machine that
works.
"""
