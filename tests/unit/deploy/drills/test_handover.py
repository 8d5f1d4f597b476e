"""A handover with servers that stall, in virtual time. test_planned_failover.py has real servers."""

import math

import attrs
import pytest

from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults import handover
from trivet_wire.addresses import Address

PRIMARY = b"role:master\r\nmaster_repl_offset:7\r\n"
REPLICA = b"role:slave\r\nmaster_link_status:up\r\nslave_repl_offset:7\r\nmaster_repl_offset:7\r\n"


@attrs.define
class Shard:
    """A primary, a replica and a sentinel. The shard is also their clock."""

    promoted_s: float = math.inf
    given_up_s: float = math.inf
    demotion_takes_s: float = 0
    now_s: float = 0
    demoted_s: float = math.inf
    paused_until_s: float = 0

    def monotonic(self):
        return self.now_s

    def sleep(self, seconds):
        self.now_s += seconds

    def primary(self, *words):
        match words:
            case "INFO", "replication":
                return PRIMARY
            case "CLIENT", "PAUSE", duration_ms, "WRITE":
                self.paused_until_s = self.now_s + duration_ms / 1000
            case "CLIENT", "UNPAUSE":
                self.paused_until_s = min(self.paused_until_s, self.now_s)
            case "REPLICAOF", "new", 2:
                self.sleep(self.demotion_takes_s)
                self.demoted_s = self.now_s
        return b"OK"

    def replica(self, _info, _section):
        return PRIMARY if self.now_s > self.promoted_s else REPLICA

    def sentinel(self, _sentinel, subcommand, _name):
        flags = b"master" if self.now_s > self.given_up_s else b"master,failover_in_progress"
        return {
            "FAILOVER": b"OK",
            "MASTER": [b"ip", b"old", b"port", b"1", b"down-after-milliseconds", b"5000", b"flags", flags],
            "GET-MASTER-ADDR-BY-NAME": [b"new", b"2"] if self.now_s > self.promoted_s + 1 else [b"old", b"1"],
        }[subcommand]

    def hand_over(self, monkeypatch):
        monkeypatch.setattr(handover, "time", self)
        handover.hand_over(self.primary, {Address("new", 2): self.replica}, [self.sentinel], "shop")


@pytest.mark.parametrize("promoted_s", [0.2, 15])
def test_the_pause_lasts_until_the_demotion(monkeypatch, promoted_s):
    shard = Shard(promoted_s)
    shard.hand_over(monkeypatch)
    assert promoted_s < shard.demoted_s <= shard.paused_until_s < promoted_s + 2


@pytest.mark.parametrize(
    ("given_up_s", "error", "text"),
    [(5, TimeoutError, "has given up"), (math.inf, LocalServerError, "writes can be lost")],
)
def test_without_a_promotion_the_primary_takes_writes_again(monkeypatch, given_up_s, error, text):
    shard = Shard(given_up_s=given_up_s)
    with pytest.raises(error, match=text):
        shard.hand_over(monkeypatch)
    assert (shard.paused_until_s, shard.demoted_s) == (shard.now_s, math.inf)


def test_a_demotion_after_the_end_of_the_pause_is_an_error(monkeypatch):
    shard = Shard(promoted_s=9, demotion_takes_s=25)
    with pytest.raises(LocalServerError, match="the pause has ended"):
        shard.hand_over(monkeypatch)
    assert shard.paused_until_s < shard.demoted_s <= shard.now_s
