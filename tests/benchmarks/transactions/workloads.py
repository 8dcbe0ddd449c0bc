"""The two transaction workloads, for any PEP 249 driver. `mark` is its parameter marker."""

ACCOUNTS = 100_000
TELLERS = 10


def scalar(cursor, sql):
    cursor.execute(sql)
    return cursor.fetchone()[0]


def expect(what, found, expected):
    if found != expected:
        raise AssertionError(f"{what}: found {found}, expected {expected}")


class TpcB:
    """TPC-B with one branch: three updates, a read and an insert."""

    SIZES = (("account", ACCOUNTS), ("teller", TELLERS), ("branch", 1))

    def __init__(self, mark):
        self.account, self.teller, self.branch = (
            f"UPDATE {table} SET balance = balance + {mark} WHERE id = {mark}"
            for table, _ in self.SIZES
        )
        self.balance = f"SELECT balance FROM account WHERE id = {mark}"
        self.history = f"INSERT INTO history VALUES ({mark}, {mark}, 1, {mark}, CURRENT_TIMESTAMP)"

    def create(self, cursor, key):
        for table, rows in self.SIZES:
            cursor.execute(f"CREATE TABLE {table}(id {key}, balance BIGINT, filler TEXT)")
            cursor.execute(
                f"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {rows}) "
                f"INSERT INTO {table} SELECT i, 0, '{' ' * 84}' FROM n"
            )
        cursor.execute(
            "CREATE TABLE history(account INT, teller INT, branch INT, delta INT, at TIMESTAMP)"
        )

    def run(self, cursor, random):
        account, teller = random.randint(1, ACCOUNTS), random.randint(1, TELLERS)
        delta = random.randint(-5000, 5000)
        cursor.execute(self.account, (delta, account))
        cursor.execute(self.balance, (account,))
        cursor.fetchone()
        cursor.execute(self.teller, (delta, teller))
        cursor.execute(self.branch, (delta, 1))
        cursor.execute(self.history, (account, teller, delta))

    def check(self, cursor, commits):
        expect("history rows", scalar(cursor, "SELECT count(*) FROM history"), commits)
        total = scalar(cursor, "SELECT coalesce(sum(delta), 0) FROM history")
        for table, _ in self.SIZES:
            expect(f"{table} total", scalar(cursor, f"SELECT sum(balance) FROM {table}"), total)


class Parent:
    """A parent row with `RETURNING id`, and three children."""

    def __init__(self, mark):
        self.parent = f"INSERT INTO parent(token) VALUES ({mark}) RETURNING id"
        self.child = f"INSERT INTO child(parent, token) VALUES ({mark}, {mark})"

    def create(self, cursor, key):
        cursor.execute(f"CREATE TABLE parent(id {key}, token BIGINT)")
        cursor.execute(f"CREATE TABLE child(id {key}, parent INT REFERENCES parent, token BIGINT)")

    def run(self, cursor, random):
        token = random.getrandbits(62)
        cursor.execute(self.parent, (token,))
        (parent,) = cursor.fetchone()
        for _ in range(3):
            cursor.execute(self.child, (parent, token))

    def check(self, cursor, commits):
        expect("parents", scalar(cursor, "SELECT count(*) FROM parent"), commits)
        for rows in ("child", "child c JOIN parent p ON p.id = c.parent AND p.token = c.token"):
            expect(rows, scalar(cursor, f"SELECT count(*) FROM {rows}"), 3 * commits)


WORKLOADS = {"tpcb": TpcB, "parent": Parent}
