"""Tasks as text, and the argument that names one."""
