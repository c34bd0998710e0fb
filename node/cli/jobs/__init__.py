"""Commands for jobs, profiles and models."""
