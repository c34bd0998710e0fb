"""State of tasks: the task value, its state machine, the database, and the dependencies that the task code shares. Used
on both sides.
"""
