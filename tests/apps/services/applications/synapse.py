"""Synapse, the Matrix server: `writable_schema`, a temporary table and the function `rank`."""

import hmac
import json

from common import check

from ..application import CLIENTS, PASSWORD, Application
from ..machines import wait_for
from ..packages import PyPI

API, ADMIN = "/_matrix/client/v3", "/_synapse/admin/v1"


class Synapse(Application):
    title = "Synapse"
    language = "Python"
    instances = "Only with PostgreSQL and Redis"
    packages = (PyPI("matrix-synapse==1.163.2"),)
    command = "synapse_homeserver --config-path homeserver.yaml"
    databases = ("homeserver.db",)
    files = ("media_store",)
    ready = "/_matrix/client/versions"

    def configure(self, folder, port):
        unlimited = {"per_second": 1000, "burst_count": 1000}
        listener = {"port": port, "bind_addresses": ["127.0.0.1"], "type": "http"}
        configuration = {
            "server_name": "example.test",
            "listeners": [listener | {"resources": [{"names": ["client"]}]}],
            "database": {"name": "sqlite3", "args": {"database": "homeserver.db"}},
            "signing_key": f"ed25519 a_test {'A' * 43}",
            "registration_shared_secret": PASSWORD,
            "macaroon_secret_key": PASSWORD,
            "report_stats": False,
            "trusted_key_servers": [],
            "bcrypt_rounds": 4,
            "rc_message": unlimited,
        }
        (folder / "homeserver.yaml").write_text(json.dumps(configuration))
        return {}

    def register(self, name):
        nonce = self.request(f"{ADMIN}/register")["nonce"]
        signed = "\0".join([nonce, name, PASSWORD, "admin"])
        mac = hmac.new(PASSWORD.encode(), signed.encode(), "sha1").hexdigest()
        user = {"nonce": nonce, "username": name, "password": PASSWORD, "admin": True, "mac": mac}
        token = self.request(f"{ADMIN}/register", user)["access_token"]
        return {"Authorization": f"Bearer {token}"}

    def create_room(self):
        return self.request(f"{API}/createRoom", {"preset": "public_chat"})["room_id"]

    def send(self, room, text, user=None):
        path = f"{API}/rooms/{room}/send/m.room.message/{text}"
        message = {"msgtype": "m.text", "body": text}
        return self.request(path, message, method="PUT", headers=user)["event_id"]

    def messages(self, room):
        texts, position = [], ""
        while True:
            page = self.request(f"{API}/rooms/{room}/messages?dir=b&limit=100{position}")
            texts += [e["content"]["body"] for e in page["chunk"] if e["type"] == "m.room.message"]
            if "end" not in page:
                return texts
            position = f"&from={page['end']}"

    def log_in(self):
        user = {"identifier": {"type": "m.id.user", "user": "user0"}, "password": PASSWORD}
        token = self.request(f"{API}/login", user | {"type": "m.login.password"})["access_token"]
        self.credentials = {"Authorization": f"Bearer {token}"}

    def is_logged_in(self):
        return self.request(f"{API}/account/whoami")["user_id"] == "@user0:example.test"

    def set_up(self):
        self.users = [self.register(f"user{number}") for number in range(CLIENTS)]
        self.log_in()
        self.room = self.create_room()
        for user in self.users[1:]:
            self.request(f"{API}/join/{self.room}", {}, headers=user)

    def write(self, client, key):
        self.send(self.room, key, self.users[client])

    def read(self):
        return self.messages(self.room)

    def typical_read(self):
        self.request(f"{API}/rooms/{self.room}/messages?dir=b&limit=20")

    def upload(self, item, name, data):
        path, headers = f"/_matrix/media/v3/upload?filename={name}", {"Content-Type": "text/plain"}
        address = self.request(path, data, headers=headers)["content_uri"]
        return address.replace("mxc://", "/_matrix/client/v1/media/download/")

    def search(self, key):
        query = {"room_events": {"search_term": key, "order_by": "rank", "filter": {"limit": 100}}}
        found = self.request(f"{API}/search", {"search_categories": query})
        results = found["search_categories"]["room_events"]["results"]
        return [result["result"]["content"]["body"] for result in results]

    def finish(self, keys):
        room = self.create_room()
        events = [self.send(room, f"old{number}") for number in range(5)]
        options = {"purge_up_to_event_id": events[-1], "delete_local_events": True}
        purge = self.request(f"{ADMIN}/purge_history/{room}", options)["purge_id"]
        path = f"{ADMIN}/purge_history_status/{purge}"
        wait_for("the purge", lambda: self.request(path)["status"] == "complete", [], 60)
        check(self.messages(room) == ["old4"], "the purge left other messages")
