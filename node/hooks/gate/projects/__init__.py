"""Tells repositories with one project name apart, and keeps each permission with the one that it was given for."""
