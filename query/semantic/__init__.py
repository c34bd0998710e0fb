"""Optional ranking by meaning, with small models that run on this machine."""
