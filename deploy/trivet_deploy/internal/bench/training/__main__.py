"""Runs all lessons on the servers that this Python imports."""

import tempfile
import time
from pathlib import Path

import click

from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.training.lessons import LESSONS, School
from trivet_wire.reply_reader import ErrorReply


@click.command()
@click.option("--scale", type=click.FloatRange(0, min_open=True), default=1.0, help="Multiplies the amount of work.")
@click.argument("names", nargs=-1, type=click.Choice(list(LESSONS)))
def train(scale: float, names: tuple[str, ...]) -> None:
    """Run the named lessons, or all."""
    for name in names or LESSONS:
        started_s = time.monotonic()
        with tempfile.TemporaryDirectory(prefix="trivet-training-") as folder:
            try:
                LESSONS[name](School(Path(folder), scale))
            except (BenchError, ErrorReply, OSError) as error:
                raise click.ClickException(f"the lesson {name!r} has failed: {error}") from error
        click.echo(f"trained {name} in {time.monotonic() - started_s:.0f} s")


if __name__ == "__main__":
    train()
