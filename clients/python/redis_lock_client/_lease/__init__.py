"""A granted lock: held, then lost or released."""
