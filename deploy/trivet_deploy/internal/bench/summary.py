"""Computes the ratios between the node and its fastest peer: for each round, and then their median."""

from collections.abc import Sequence
from statistics import geometric_mean, median

import attrs

from trivet_deploy.internal.bench.measure import Measurement


@attrs.frozen
class Spread:
    """The median of some values, the smallest one and the largest one."""

    median: float
    low: float
    high: float


@attrs.frozen
class CaseSummary:
    """One case: absolute figures as medians, and the ratio (node / peer) of the rounds.

    The fields named `redis_` are those of `peer`, which has the highest median throughput in this case.
    The node is better if its throughput ratio is above 1.
    """

    case: str
    node_requests_per_s: float
    redis_requests_per_s: float
    throughput_ratio: Spread
    node_cpu_us: float
    redis_cpu_us: float
    peer: str = ""
    node_p99_ms: float = 0.0
    redis_p99_ms: float = 0.0


def summarize(samples: Sequence[Measurement], node: str, redis: str, *other_peers: str) -> list[CaseSummary]:
    """Return one summary for each case, in the order of the samples. The other arguments are names of servers."""
    cases = dict.fromkeys(sample.case for sample in samples)
    return [_summarize_case(case, samples, node, (redis, *other_peers)) for case in cases]


def mean_ratio(summaries: Sequence[CaseSummary]) -> float:
    """Return the geometric mean of the throughput ratios."""
    return geometric_mean(summary.throughput_ratio.median for summary in summaries)


def _summarize_case(case: str, samples: Sequence[Measurement], node: str, peers: Sequence[str]) -> CaseSummary:
    of_node, *of_peers = (
        [sample for sample in samples if (sample.case, sample.server) == (case, name)] for name in (node, *peers)
    )
    of_redis = max(filter(None, of_peers), key=lambda of_peer: median(sample.requests_per_s for sample in of_peer))
    peer_by_round = {sample.round: sample.requests_per_s for sample in of_redis}
    ratios = [sample.requests_per_s / peer_by_round[sample.round] for sample in of_node]
    return CaseSummary(
        case=case,
        node_requests_per_s=median(sample.requests_per_s for sample in of_node),
        redis_requests_per_s=median(sample.requests_per_s for sample in of_redis),
        throughput_ratio=Spread(median(ratios), min(ratios), max(ratios)),
        node_cpu_us=median(sample.cpu_us_per_request for sample in of_node),
        redis_cpu_us=median(sample.cpu_us_per_request for sample in of_redis),
        peer=of_redis[0].server,
        node_p99_ms=median(sample.latency_p99_ms for sample in of_node),
        redis_p99_ms=median(sample.latency_p99_ms for sample in of_redis),
    )
