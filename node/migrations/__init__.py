"""Brings what earlier releases stored into today's form, so that the rooms below know one format.

A database changes by a step of its schema, which raises its number. Any other migration looks at the data, and runs at
each start, so it also covers a restored backup. None widens a consent. A failed update restores only the databases with
a new number, so nothing else is written during an update's trial.
"""
