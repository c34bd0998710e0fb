"""Brings what earlier releases stored into today's form, so that the rooms below know one format.

A migration looks at the data, not at a version, and runs at each start, so it also covers a restored backup. It widens
no consent. A failed update restores only the databases, so nothing else is written during an update's trial.
"""
