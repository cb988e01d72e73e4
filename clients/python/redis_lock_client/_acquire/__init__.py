"""Acquires a lock, on one server or over a quorum, and waits for it if necessary."""
