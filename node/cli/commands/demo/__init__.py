"""The demo: runs the command line on three local nodes and checks each result."""
