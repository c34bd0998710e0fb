"""Finding other machines on the local network by mDNS. Announcements are unauthenticated: only hints where
to connect.
"""
