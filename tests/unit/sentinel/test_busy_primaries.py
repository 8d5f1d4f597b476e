"""A sentinel cannot learn the role of a busy node."""

from tests.support.sentinel_harness import PRIMARY, SentinelHarness


def test_the_role_from_before_a_promotion_does_not_count_while_the_primary_is_busy():
    harness = SentinelHarness()
    harness.group.primary.role = "slave"
    harness.busy.add(PRIMARY.host)
    harness.run(10_000)
    assert "+sdown" not in harness.event_names()
    harness.info[PRIMARY.host] = {"role": "slave"}
    harness.busy.clear()
    harness.run(2000)
    assert "+sdown" in harness.event_names()
