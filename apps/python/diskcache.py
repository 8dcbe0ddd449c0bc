# packages: diskcache==5.6.4
# database: cache/cache.db
"""Three processes share a cache: values, counters, a queue, transactions and eviction."""

import diskcache

from _scenario import digest, in_processes, report, scaled, steps

ROUNDS = scaled(500)


def work(worker):
    with diskcache.Cache("cache") as cache:
        square = cache.memoize(name="square")(lambda n: n * n)
        for n in steps(ROUNDS):
            # Large values are stored in files beside the database.
            value = {"n": n, "text": "x" * (50_000 if n % 20 == 0 else n)}
            cache.set((worker, n), value, expire=3600, tag="odd" if n % 2 else "even")
            assert cache[worker, n] == value
            assert square(n % 10) == (n % 10) ** 2
            cache.incr("requests")
            cache.push(n, prefix="jobs")
            with cache.transact():
                cache["total"] = cache.get("total", 0) + cache.pull(prefix="jobs")[1]


if __name__ == "__main__":
    with diskcache.Cache("cache", tag_index=True) as cache:
        in_processes(work, 3)
        assert cache["requests"] == 3 * ROUNDS
        report(
            total=cache["total"],
            evicted=cache.evict("odd"),
            items=digest((key, cache[key]) for key in cache),
            problems=[str(warning.message) for warning in cache.check(fix=True)],
        )
