"""Decodes the bytes in replies."""

from trivet_wire.reply_reader import ErrorReply, PushNotification, Reply


def as_text(reply: Reply) -> Reply:
    """Return the reply with all its bytes decoded as UTF-8. Raises UnicodeDecodeError."""
    if isinstance(reply, bytes):
        return reply.decode()
    if isinstance(reply, ErrorReply | PushNotification):
        return reply
    if isinstance(reply, list):
        return [as_text(each) for each in reply]
    if isinstance(reply, dict):
        return {as_text(key): as_text(value) for key, value in reply.items()}
    if isinstance(reply, set):
        return {as_text(each) for each in reply}
    return reply
