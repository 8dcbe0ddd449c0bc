"""PowerDNS: dynamic updates change a signed zone, which is read back with a zone transfer."""

import re
import shutil
import socket
import struct

from common import check

from ..application import Application, free_port
from ..packages import Debian

ZONES = "/api/v1/servers/localhost/zones"
ZONE = b"\4test\0"
QUERY, UPDATE = 0, 5 << 11
SOA, TXT, AXFR = 6, 16, 252
CONFIGURATION = """
module-dir={modules}
launch=gsqlite3
gsqlite3-database=pdns.db
gsqlite3-dnssec=yes
local-address=127.0.0.1:{dns}
socket-dir=.
security-poll-suffix=
dnsupdate=yes
api=yes
api-key=key
webserver-port={port}
"""


class PowerDns(Application):
    title = "PowerDNS"
    language = "C++"
    instances = "Yes"
    packages = (Debian("pdns-server", "pdns-backend-sqlite3", "sqlite3"),)
    installer = "sqlite3 pdns.db < schema.sql"
    command = "pdns_server --config-dir=."
    databases = ("pdns.db",)
    ready = ZONES

    def __init__(self, home, env):
        super().__init__(home, env)
        self.headers = {"X-API-Key": "key"}
        self.dns = free_port()

    def configure(self, folder, port):
        usr = self.home / "root/usr"
        [modules] = usr.glob("lib/*/pdns")
        text = CONFIGURATION.format(modules=modules, port=port, dns=self.dns)
        (folder / "pdns.conf").write_text(text)
        schema = usr / "share/pdns-backend-sqlite3/schema/schema.sqlite3.sql"
        shutil.copy(schema, folder / "schema.sql")
        return {"PATH": f"{usr}/sbin:{self.env['PATH']}"}

    def set_up(self):
        zone = {"name": "test.", "kind": "Native", "nameservers": ["ns.example."], "dnssec": True}
        self.request(ZONES, zone)

    def ask(self, header, body):
        """Sends one DNS message over TCP, and returns the messages of the answer."""
        message, answers = struct.pack("!6H", 1, *header) + body, []
        with socket.create_connection(("127.0.0.1", self.dns), timeout=60) as connection:
            connection.sendall(struct.pack("!H", len(message)) + message)
            # The server then closes the connection after its answer.
            connection.shutdown(socket.SHUT_WR)
            with connection.makefile("rb") as stream:
                while size := stream.read(2):
                    answers.append(stream.read(int.from_bytes(size, "big")))
        codes = [answer[3] & 15 for answer in answers]
        check(codes and not any(codes), f"the response codes are {codes}")
        return b"".join(answers)

    def write(self, client, key):
        # Concurrent changes through the HTTP API fail with "database is locked" on plain SQLite.
        text = counted(f"<{key}>")
        record = counted(key) + ZONE + struct.pack("!HHIH", TXT, 1, 60, len(text)) + text
        self.ask((UPDATE, 1, 0, 1, 0), ZONE + struct.pack("!HH", SOA, 1) + record)

    def read(self):
        zone = self.ask((QUERY, 1, 0, 0, 0), ZONE + struct.pack("!HH", AXFR, 1))
        return [key.decode() for key in re.findall(rb"<(key\d+x\d+)>", zone)]

    def search(self, key):
        records = self.request(f"/api/v1/servers/localhost/search-data?q={key}.*")
        return [record["name"].split(".")[0] for record in records]


def counted(text):
    return bytes([len(text)]) + text.encode()
