"""The other machines as services need them in a mesh of any size: links on demand, and news of their states."""
