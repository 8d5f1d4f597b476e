"""Faults of the voters of synchronous shards, whether those are sentinels or nodes. Each returns whether it struck."""

from typing import Final

from trivet_deploy.internal.selftest.seeds.strike import Strike

VOTES_FILE: Final = "nodes.conf.votes"


def stop_voters(strike: Strike) -> bool:
    random, voters = strike.random, strike.system.voters
    for each in random.sample(voters, random.randint(min(2, len(voters)), len(voters))):
        if random.random() < 0.6:
            each.pause()
            strike.lasts("is paused", each.resume, each)
        else:
            each.kill()
            strike.lasts("is killed", each.start, each)
    return len(voters) != 0


def lost_votes(strike: Strike) -> bool:
    """One voter returns without its votes."""
    scene, system = strike.scene, strike.system
    if system.has_node_voters:
        node = strike.random.choice(system.nodes)
        if not (scene.promise.holds and node.is_ready and scene.promise.allow_loss_of_votes(node)):
            return False
        node.kill()
        node.storage.remove(VOTES_FILE)
        return strike.lasts("is killed, and loses its votes", node.start, node)
    if not system.sentinels or not _may_lose_sentinel(strike):
        return False
    scene.promise.has_lost_sentinel = True
    sentinel = strike.random.choice(system.sentinels)
    sentinel.kill()
    sentinel.storage.wipe()
    if strike.random.random() < 0.5:
        scene.operator.start(scene.operator.replace_voter(sentinel, sentinel.state.my_id))
    return strike.lasts("is killed, and loses its disk", sentinel.start, sentinel)


def new_voters(strike: Strike) -> bool:
    """All sentinels return without their files, as in a Compose file that writes them. The members must all survive."""
    system, promise = strike.system, strike.scene.promise
    if not (system.sentinels and promise.holds and _may_lose_sentinel(strike) and promise.allow_loss_of_voters()):
        return False
    promise.has_lost_sentinel = True
    for sentinel in system.sentinels:
        sentinel.kill()
        sentinel.storage.wipe()
        strike.lasts("is killed, and loses its disk", sentinel.start, sentinel)
    return True


def _may_lose_sentinel(strike: Strike) -> bool:
    promise = strike.scene.promise
    return not (promise.has_lost_sentinel or promise.has_switched or "taken address" in strike.scene.struck)
