"""Which tenants the clients use, and when they last did."""

import random
import time

from .shop import tenant_names

# docs/reference/limits.md: a database is closed after 5 idle seconds. The rest is a margin.
IDLE_SECONDS = 15
BUSY = 10
# The busy tenants, a tenant that only the device writes to, and some others.
MINIMUM = 2 * BUSY


class Tenants:
    """Ten are busy, a fifth is written now and then, and the others are only read, and rarely."""

    def __init__(self, count):
        self.names = tenant_names(count)
        self.busy = self.names[:BUSY]
        self.written = self.names[: max(BUSY, count // 5)]
        self.of_device = [self.names[0], self.names[-1]]
        self.last_use = dict.fromkeys(self.names, -IDLE_SECONDS)

    def to_write(self):
        return random.choice(random.choice([self.busy, self.written]))

    def to_read(self):
        return random.choice(random.choice([self.busy, self.written, self.names]))

    def note_use(self, database):
        if database in self.last_use:
            self.last_use[database] = time.monotonic()

    def active(self):
        """The tenants that may be open. The device's writes can arrive at any time."""
        since = time.monotonic() - IDLE_SECONDS
        return {name for name, used in self.last_use.items() if used > since} | {*self.of_device}
