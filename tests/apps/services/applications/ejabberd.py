"""ejabberd: XMPP clients add contacts to their rosters. Erlang reaches SQLite through a driver."""

import base64
import re
import socket

from common import check

from ..application import CLIENTS, PASSWORD, Application, free_port
from ..packages import Debian

CONFIGURATION = """
hosts: [localhost]
sql_type: sqlite
sql_database: ejabberd.db
default_db: sql
auth_method: sql
acme: {{auto: false}}
listen:
  - {{ip: 127.0.0.1, port: {xmpp}, module: ejabberd_c2s}}
  - {{ip: 127.0.0.1, port: {port}, module: ejabberd_http, request_handlers: {{/api: mod_http_api}}}}
api_permissions:
  local: {{who: {{ip: 127.0.0.1/8}}, what: "*"}}
modules:
  mod_roster: {{versioning: true, store_current_id: true}}
  mod_last: {{}}
"""
STREAM = (
    "<stream:stream to='localhost' version='1.0' xmlns='jabber:client'"
    " xmlns:stream='http://etherx.jabber.org/streams'>"
)
XMPP = "urn:ietf:params:xml:ns:xmpp"


class Ejabberd(Application):
    title = "ejabberd"
    language = "Erlang"
    instances = "Only with a database server"
    packages = (Debian("ejabberd", "erlang-p1-sqlite3"),)
    # The scripts `ejabberdctl` and `erl` end in this command. They work only at Debian's paths.
    command = "erlexec -noinput -s ejabberd"
    databases = ("ejabberd.db",)
    ready = "/api/registered_users?host=localhost"

    def __init__(self, home, env):
        super().__init__(home, env)
        self.xmpp = free_port()

    def configure(self, folder, port):
        (folder / "ejabberd.yml").write_text(CONFIGURATION.format(port=port, xmpp=self.xmpp))
        [programs] = self.home.glob("root/usr/lib/erlang/erts-*/bin")
        [libraries] = self.home.glob("root/usr/lib/*-linux-*")
        return {
            "PATH": f"{programs}:{self.env['PATH']}",
            "ROOTDIR": str(programs.parents[1]),
            "BINDIR": str(programs),
            "EMU": "beam",
            "PROGNAME": "erl",
            "EJABBERD_CONFIG_PATH": "ejabberd.yml",
            "EJABBERD_LOG_PATH": "ejabberd.log",
            "ERL_LIBS": str(libraries),
        }

    def set_up(self):
        for client in range(CLIENTS):
            user = {"user": f"user{client}", "host": "localhost", "password": PASSWORD}
            self.request("/api/register", user)

    def roster(self, client, kind, item=""):
        """Logs in, sends one query about the roster, and returns the answer."""
        with socket.create_connection(("127.0.0.1", self.xmpp), timeout=60) as connection:

            def exchange(text, end):
                connection.sendall(text.encode())
                answer = b""
                while not re.search(end.encode(), answer):
                    answer += (part := connection.recv(65536))
                    failed = re.search(b"<failure|type='error'", answer)
                    check(part and not failed, f"the server has refused {text}\n{answer}")
                return answer.decode()

            secret = base64.b64encode(f"\0user{client}\0{PASSWORD}".encode()).decode()
            exchange(STREAM, "</stream:features>")
            exchange(f"<auth xmlns='{XMPP}-sasl' mechanism='PLAIN'>{secret}</auth>", "<success")
            exchange(STREAM, "</stream:features>")
            exchange(f"<iq type='set' id='1'><bind xmlns='{XMPP}-bind'/></iq>", "</iq>")
            query = f"<iq type='{kind}' id='2'><query xmlns='jabber:iq:roster'>{item}</query></iq>"
            return exchange(query, "</iq>" if kind == "get" else "type='result'")

    def log_in(self):
        """A session lasts only as long as its connection, so none can survive the kill."""
        self.roster(0, "get")

    def write(self, client, key):
        self.roster(client, "set", f"<item jid='{key}@localhost'><group>Friends</group></item>")

    def read(self):
        rosters = "".join(self.roster(client, "get") for client in range(CLIENTS))
        return re.findall(r"jid='(\w+)@localhost'", rosters)
