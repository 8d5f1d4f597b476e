"""A proxy: one address that follows the primary of the sentinels, and hides its failovers from clients."""
