# No value is set.
