"""The list of the sessions of all machines: ``fleet``."""
