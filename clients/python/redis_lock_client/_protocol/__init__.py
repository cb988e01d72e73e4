"""Constants, commands and replies. No I/O."""
