"""A registry on loopback that has the tarballs of one folder, and nothing else."""

import base64
import contextlib
import hashlib
import http.server
import json
import tarfile
import threading
import urllib.parse


def manifest(tarball):
    with tarfile.open(tarball) as archive:
        return json.load(archive.extractfile("package/package.json"))


@contextlib.contextmanager
def serve(folder):
    """Starts the registry and returns its URL."""
    answers = {}

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            answer = answers.get(urllib.parse.unquote(self.path))
            self.send_response(404 if answer is None else 200)
            self.send_header("Content-Length", str(len(answer or b"")))
            self.end_headers()
            self.wfile.write(answer or b"")

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        url = f"http://127.0.0.1:{server.server_port}"
        for tarball in folder.glob("*.tgz"):
            content, package = tarball.read_bytes(), manifest(tarball)
            digest = base64.b64encode(hashlib.sha512(content).digest()).decode()
            package["dist"] = {"tarball": f"{url}/{tarball.name}", "integrity": f"sha512-{digest}"}
            name, version = package["name"], package["version"]
            known = {"name": name, "dist-tags": {"latest": version}, "versions": {version: package}}
            answers[f"/{name}"] = json.dumps(known).encode()
            answers[f"/{tarball.name}"] = content
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield url
        finally:
            server.shutdown()
