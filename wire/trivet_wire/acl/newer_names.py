"""Commands and categories of Redis 8.8 and Valkey 9.1 that nodes or sentinels lack.

ACL rules and `rename-command` may name them, without effect: no client can run them. Other unknown names stay errors,
because a misspelled rule would leave a command allowed.
"""

from typing import Final

_COMMANDS: Final = """
arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset arnext arop arring
arscan arseek arset
vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim
xcfgset xidmprecord xnack
cluster|flushslot cluster|migration clusterscan trimslots
client|capa client|import-source client|no-touch script|show
commandlog commandlog|get commandlog|help commandlog|len commandlog|reset
sentinel|get-primary-addr-by-name sentinel|is-primary-down-by-addr sentinel|primaries sentinel|primary
"""
NEWER_COMMANDS: Final = frozenset(_COMMANDS.split())
# All but the first belong to the modules that come with Redis 8.
NEWER_CATEGORIES: Final = ("array", "bloom", "cms", "cuckoo", "tdigest", "timeseries", "topk")
