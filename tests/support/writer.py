"""A client that writes to a cluster while a test changes it, and then compares all values."""

import random
import threading

from redis.cluster import ClusterNode, RedisCluster

from tests.support.processes import HOST

KEYS = 300


class Writer:
    """Appends numbers to lists through redis-py, in a thread, and remembers what each list must contain."""

    def __init__(self, port: int) -> None:
        self._client = RedisCluster(startup_nodes=[ClusterNode(HOST, port)])
        self._random = random.Random(port)
        self._ends = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self.expected: dict[str, list[bytes]] = {}
        self.failure: BaseException | None = None

    def __enter__(self) -> "Writer":
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        self._client.close()

    def stop(self) -> None:
        """Write no more. check() needs this."""
        self._ends.set()
        self._thread.join()

    def _run(self) -> None:
        try:
            # Without a pause, the thread and the server would fill a processor.
            while not self._ends.wait(0.001):
                self._write(f"list:{self._random.randrange(KEYS)}")
        except BaseException as error:
            self.failure = error

    def _write(self, key: str) -> None:
        values = self.expected.setdefault(key, [])
        values.append(b"%d" % len(values))
        try:
            length = self._append(key, values)
        except AttributeError:
            # redis-py 8.2 fails like this if ASK names a node that it does not know yet. Nothing was written.
            self._client.nodes_manager.initialize()
            length = self._append(key, values)
        assert length == len(values), f"{key} has {length} elements instead of {len(values)}"

    def _append(self, key: str, values: list[bytes]) -> int:
        if len(values) % 3 == 0:
            return int(self._client.eval("return redis.call('RPUSH', KEYS[1], ARGV[1])", 1, key, values[-1]))
        return int(self._client.rpush(key, values[-1]))

    def check(self) -> None:
        """Compare every list with what was written."""
        assert self.failure is None, self.failure
        assert len(self.expected) > KEYS // 2
        for key, values in self.expected.items():
            assert self._client.lrange(key, 0, -1) == values, key
