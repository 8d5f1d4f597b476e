"""What only a real process has: signals, limits, a log file and TLS."""
