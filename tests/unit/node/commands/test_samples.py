"""Every command has a sample in docs.json, and the sample does what the command's flags say."""

import pytest

from tests.support.node import TestNode
from tests.support.samples import DATA_SAMPLES, ROWS, commands_of, sender
from trivet_deploy.internal.bench.growth.samples import cases_by_place
from trivet_node.command import MAY_REPLICATE, WRITE
from trivet_node.commands.documentation import load
from trivet_node.config.settings import Config


def test_every_command_has_a_sample_or_a_reason() -> None:
    sampled = {name for cases in cases_by_place().values() for case in cases for name in commands_of(case)}
    needed = {name for name, row in ROWS.items() if not row.subcommands}
    assert needed - sampled == {name for name, entry in load().items() if "no_sample" in entry}
    assert sampled <= ROWS.keys()


@pytest.mark.long
@pytest.mark.parametrize("name", DATA_SAMPLES)
def test_a_write_reaches_replicas_and_a_read_does_not(name: str) -> None:
    for sample in DATA_SAMPLES[name]:
        primary = TestNode(Config(enable_debug_command="yes"))
        primary.record_stream()
        requests = sample.prepare(sender(primary))
        preparation = primary.take_stream_bytes()
        before = primary.run("DEBUG DIGEST")
        sender(primary)(requests)
        stream = primary.take_stream_bytes()
        if not any(ROWS[each].flags & (WRITE | MAY_REPLICATE) for each in commands_of(sample.case)):
            assert (stream, primary.run("DEBUG DIGEST")) == (b"", before), str(sample)
            continue
        # Another seed: a random choice must be in the stream.
        replica = TestNode(Config(enable_debug_command="yes"), seed=2)
        sender(replica)(preparation + stream)
        assert replica.run("DEBUG DIGEST") == primary.run("DEBUG DIGEST"), str(sample)
