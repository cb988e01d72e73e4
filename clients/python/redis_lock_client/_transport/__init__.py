"""Gets requests to servers: bounds, retries, the subscriber and timers."""
