"""All that the package knows of redis-py, valkey-py and the tracers that wrap them."""
