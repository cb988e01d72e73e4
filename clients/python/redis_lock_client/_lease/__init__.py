"""A lock after its grant: renewal, loss, release, and the events that report them."""
