"""The only layer that knows the details of redis-py, valkey-py and the tracers that wrap them."""
