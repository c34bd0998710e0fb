"""This machine: the daemon, its command line, the agents' sessions and the tasks it runs for others."""

VERSION = "0.11.0"
"""Three numbers, also before its release: released versions refuse an update to a version with a suffix such as
``.dev0``.
"""
