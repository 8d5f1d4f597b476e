"""What a deployment is, for all tools: its settings, a sample of its state, and its health."""
