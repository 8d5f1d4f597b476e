"""What a client may do and what it is told: users, admission of commands, pauses, messages and notifications."""
