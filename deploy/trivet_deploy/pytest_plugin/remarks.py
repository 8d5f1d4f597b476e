"""Remarks on a verdict: that the commands of a test have missed its servers, or that something is not simulated."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from trivet_deploy.testing.chaos.story import Story
from trivet_deploy.testing.in_process.simulated.findings import Findings

_ADDRESSES_MAX: Final = 5
_ADVICE: Final = (
    "Create the client in the test, with the address of the fixture. If the application has a fixed address, "
    "give it to pytest, as in --trivet-at localhost:6379."
)


def has_tested_nothing(story: Story, findings: Findings) -> bool:
    if story.began_s is not None:
        return story.commands == 0
    return bool(findings.real_servers) and not findings.has_connected


def missed_servers(story: Story, findings: Findings) -> list[str]:
    """Return the sentences for a run whose commands have not reached the servers of the test, or not all of them."""
    is_astray = bool(findings.real_addresses) and not findings.has_connected
    if has_tested_nothing(story, findings) or is_astray:
        when = "" if story.began_s is None else " during chaos()"
        lines = [f"No command has arrived at the servers of the test{when}, so their faults have tested nothing."]
        addresses = [each for each in findings.real_addresses if each in findings.real_servers]
        addresses = addresses or list(findings.real_addresses)
    elif addresses := sorted(findings.real_servers):
        lines = ["Some commands have gone to another server, where no fault strikes them."]
    else:
        return []
    lines += [f"The application used {each} at {findings.real_addresses[each]}." for each in addresses[:_ADDRESSES_MAX]]
    if findings.has_connected and not addresses:
        return [*lines, "Commands such as PING and those of subscribers do not count. Do the work inside the block."]
    return [*lines, _ADVICE]


def ended_threads(story: Story) -> list[str]:
    """Return a sentence if a simulated run may have failed for the lack of a thread."""
    if story.unrepeatable is None or not Findings.dismissed:
        return []
    return [
        "A thread that uses the servers by itself ends with its seed or test, so the application must start it again. "
        f"The last ones that were ended: {', '.join(Findings.dismissed)}."
    ]


def warnings_of(story: Story, findings: Findings) -> list[str]:
    """Return a text for each reason why a pass may mean less than it seems."""
    missed = missed_servers(story, findings) if findings.real_servers or has_tested_nothing(story, findings) else []
    return [*filter(None, [" ".join(missed)]), *findings.differences]


def idle_faults(removed_keys: Mapping[str, int]) -> list[str]:
    """Return a warning for each fault of data that has removed no key in any seed."""
    return [
        f"No seed had the fault {kind}. It needs a command whose key exists, and "
        + ("has a time to live." if kind == "expiry" else "settings with which the node could evict that key.")
        for kind, count in removed_keys.items()
        if not count
    ]
