"""Commands that ask one node about its users. Those that change users on all nodes are in broadcast.py."""

from typing import Any

from trivet_client.commands.base import CommandRunner, Key, Reply, Result, V, Value, optional, unchanged
from trivet_client.commands.conversions import as_record
from trivet_client.results import User
from trivet_wire.reply_parsing import as_dict


class AclCommands(CommandRunner[V]):
    """The subcommands of ACL that change nothing."""

    def acl_whoami(self) -> Result[V]:
        """ACL WHOAMI: return the name of the client's user."""
        return self._run(unchanged, "ACL", "WHOAMI")

    def acl_users(self) -> Result[list[V]]:
        """ACL USERS: return the names of all users."""
        return self._run(unchanged, "ACL", "USERS")

    def acl_list(self) -> Result[list[V]]:
        """ACL LIST: return all users as lines of an ACL file."""
        return self._run(unchanged, "ACL", "LIST")

    def acl_getuser(self, username: Key) -> Result[User[V] | None]:
        """ACL GETUSER: return the user's rights, or None if there is no such user."""
        return self._run(_user, "ACL", "GETUSER", username)

    def acl_cat(self, category: Key | None = None) -> Result[set[V]]:
        """ACL CAT: return the names of the categories, or the commands in one."""
        return self._run(set, "ACL", "CAT", *optional(category))

    def acl_dryrun(self, username: Key, *arguments: Value) -> Result[V]:
        """ACL DRYRUN: return OK if the user may run the command, else the reason why not."""
        return self._run(unchanged, "ACL", "DRYRUN", username, *arguments)

    def acl_genpass(self, bits: int | None = None) -> Result[V]:
        """ACL GENPASS: return a random password in hexadecimal digits, by default of 256 bits."""
        return self._run(unchanged, "ACL", "GENPASS", *optional(bits))

    def acl_log(self, count: int | None = None) -> Result[list[dict[str, Any]]]:
        """ACL LOG: return the latest refused commands and logins, the newest first."""
        return self._run(as_log, "ACL", "LOG", *optional(count))


def _user(reply: Reply) -> User[Any] | None:
    if reply is None:
        return None
    user = as_record(reply)
    selectors = [as_dict(each) for each in user["selectors"]]
    return User(set(user["flags"]), user["passwords"], user["commands"], user["keys"], user["channels"], selectors)


def as_log(reply: Reply) -> list[dict[str, Any]]:
    return [entry | {"age-seconds": float(entry["age-seconds"])} for entry in map(as_record, reply)]
