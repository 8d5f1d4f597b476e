"""The limit of open files of this process."""

import resource


def raise_open_files_limit(wanted: int) -> int:
    """Raise the limit to `wanted`, as far as the system allows. Return how many of these files may be open."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY or soft >= wanted:
        return wanted
    possible = wanted if hard == resource.RLIM_INFINITY else min(wanted, hard)
    while possible > soft:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (possible, hard))
            break
        except (OSError, ValueError):
            # macOS reports no hard limit, but has one.
            possible = max(soft, possible // 2)
    return possible
