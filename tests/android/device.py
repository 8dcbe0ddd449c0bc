"""A dial-out replica in the Android library, which driver.c calls for us.

The calls are those that the Kotlin package makes, in UniFFI's serialization. They avoid the records
of options, so that a new option needs no change here.
"""

import io
import select
import struct
from urllib.parse import quote, urlencode

from project import PackagingError

FUNCTION = "uniffi_quorumlite_uniffi_fn"
SUPPORT = "ffi_quorumlite_uniffi"
# UniFFI's status codes, apart from that of a panic.
SUCCESS, ERROR = 0, 1
# UniFFI numbers the variants of an enum from 1.
PARAMS_POSITIONAL = 1
REQUEST_EXECUTE = 7
REPLY_BATCH = 7
# For one call. It only ends a test that hangs.
TIMEOUT_SECONDS = 300


class LibraryError(Exception):
    """An error that the library has returned. `code` is one of docs/reference/errors.md."""

    def __init__(self, reader):
        _kind = reader.number("i")
        self.code = reader.bytes().decode()
        super().__init__(f"{self.code}: {reader.bytes().decode()}")


class PanicError(Exception):
    """A panic that UniFFI has caught."""


class Reader(io.BytesIO):
    def number(self, layout):
        return struct.unpack(f">{layout}", self.read(struct.calcsize(layout)))[0]

    def bytes(self):
        return self.read(self.number("I"))

    def value(self):
        """See bindings-uniffi/src/rows.rs."""
        readers = {
            1: lambda: self.number("q"),
            2: lambda: self.number("d"),
            3: lambda: self.bytes().decode(),
            4: self.bytes,
            5: lambda: None,
        }
        return readers[self.number("B")]()

    def rows(self):
        width, count = self.number("I"), self.number("I")
        _names_and_types = [self.value() for _ in range(2 * width)]
        return [[self.value() for _ in range(width)] for _ in range(count)]


def int32(number):
    return struct.pack(">i", number)


def statement(sql):
    """A `Statement` without parameters."""
    text = sql.encode()
    return int32(len(text)) + text + int32(PARAMS_POSITIONAL) + int32(0)


class Library:
    """The library in a process of its own. An argument is a number, or `bytes` for a buffer."""

    def __init__(self, program, time_zone):
        self.addresses = program.addresses
        self.process = program.start(time_zone)

    def send(self, kind, name, *arguments):
        words = [f"x{each.hex()}" if isinstance(each, bytes) else each for each in arguments]
        print(kind, self.addresses[name], *words, file=self.process.stdin, flush=True)

    def request(self, kind, name, *arguments):
        self.send(kind, name, *arguments)
        if not select.select([self.process.stdout], [], [], TIMEOUT_SECONDS)[0]:
            raise PackagingError(f"{name} has not returned after {TIMEOUT_SECONDS} s")
        reply = self.process.stdout.readline()
        if not reply:
            raise PackagingError(f"the process ended with status {self.process.wait()} in {name}")
        code, text = reply.split(" ")
        content = bytes.fromhex(text)
        if int(code) == SUCCESS:
            return int.from_bytes(content, "little") if kind == "number" else content
        if int(code) == ERROR:
            raise LibraryError(Reader(content))
        raise PanicError(content.decode())

    def call(self, name, *arguments):
        """Calls a function that returns a number, a handle or nothing."""
        return self.request("number", name, *arguments)

    def call_method(self, class_name, method, handle, *arguments):
        # A method consumes a reference to its object.
        reference = self.call(f"{FUNCTION}_clone_{class_name}", handle)
        return self.call(f"{FUNCTION}_method_{class_name}_{method}", reference, *arguments)

    def result(self, future, result_type):
        """Waits for an asynchronous call. `result_type` is `u64`, `void` or `rust_buffer`."""
        self.request("wait", f"{SUPPORT}_rust_future_poll_{result_type}", future)
        kind = "buffer" if result_type == "rust_buffer" else "number"
        result = self.request(kind, f"{SUPPORT}_rust_future_complete_{result_type}", future)
        self.call(f"{SUPPORT}_rust_future_free_{result_type}", future)
        return result


class Device:
    """One run of an application. The end of its `with` block kills the process with SIGKILL."""

    def __init__(self, program, time_zone):
        self.library = Library(program, time_zone)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        with self.library.process as process:
            process.kill()

    def open(self, folder, **options):
        url = f"quorumlite:{quote(str(folder))}?{urlencode(options)}".encode()
        no_settings = int32(0)
        self.connection = self.library.call(f"{FUNCTION}_func_open_connection", url, no_settings)
        self.key = self.call_connection("direct_key")
        self.node = self.call_connection("node")

    def call_connection(self, method):
        return self.library.call_method("nativeconnection", method, self.connection)

    def call_node(self, method, *arguments, returns):
        future = self.library.call_method("nativenode", method, self.node, *arguments)
        return self.library.result(future, returns)

    def sql(self, sql):
        """Runs a statement as Room does, and returns its rows, which must fit in one batch."""
        request = int32(REQUEST_EXECUTE) + statement(sql)
        exchange = "Java_io_quorumlite_Direct_exchange"
        reply = Reader(self.library.request("exchange", exchange, self.key, request))
        if reply.number("B") == ERROR:
            raise LibraryError(reply)
        assert reply.number("i") == REPLY_BATCH
        rows = Reader(reply.bytes()).rows()
        has_more = reply.number("?")
        assert not has_more, f"the result of {sql} is too large for this test"
        return rows

    def add_to_outbox(self, sql):
        self.call_node("outbox_add", int32(1) + statement(sql), returns="u64")

    def count_outbox(self, *, rejected):
        """The number of rejected or of pending writes."""
        writes = self.call_node("outbox_list", int(rejected), returns="rust_buffer")
        return Reader(writes).number("i")

    def flush_outbox(self):
        some_timeout = struct.pack(">?d", True, TIMEOUT_SECONDS / 2)
        self.call_node("outbox_flush", some_timeout, returns="void")

    def panic(self):
        """Raises `PanicError` if the library can unwind: no buffer can be this large."""
        self.library.request("buffer", f"{SUPPORT}_rustbuffer_alloc", 2**64 - 1)

    def fail_assertion(self):
        """Ends the process with a failed assertion in C, and returns its exit status."""
        self.library.send("number", "fail_assertion")
        return self.library.process.wait(TIMEOUT_SECONDS)

    def exit(self):
        """Closes the node, lets the process end, and returns its exit status."""
        self.call_connection("end")
        self.library.process.stdin.close()
        return self.library.process.wait(TIMEOUT_SECONDS)
