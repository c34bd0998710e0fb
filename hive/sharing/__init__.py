"""Lessons that leave a machine: who gets which, their encrypted pages, and files of lessons."""
