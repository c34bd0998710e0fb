"""Interfaces of the parts that an agent's folder can have, one module for each."""
