# packages: requests-cache==1.4.0
"""Four threads fetch pages through one cache, which is then pruned and vacuumed.

The library ignores some SQL errors, so the server counts the requests that reach it.
"""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from requests_cache import CachedSession

from _scenario import digest, in_threads, report, scaled, steps

PAGES = scaled(200)
served = []


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        served.append(self.path)
        self.send_response_only(301 if self.path.startswith("/old") else 200)
        self.send_header("Location", self.path.removeprefix("/old"))
        self.end_headers()
        self.wfile.write(self.path.encode() * 500)


server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
threading.Thread(target=server.serve_forever, daemon=True).start()
site = f"http://127.0.0.1:{server.server_port}"


def open_session():
    session = CachedSession("app.db", expire_after=3600)
    session.trust_env = False
    return session


def crawl(worker):
    for n in steps(PAGES):
        url = f"{site}{'/old' if worker == 0 else ''}/{worker}/{n}"
        first, second = session.get(url), session.get(url)
        assert (first.from_cache, second.from_cache) == (False, True)
        assert first.content == second.content


with open_session() as session:
    in_threads(crawl, 4)
with open_session() as session:
    session.cache.delete(urls=[f"{site}/1/{n}" for n in range(0, PAGES, 2)])
    session.cache.delete(expired=True)
    # The size of the file is logged, not compared.
    print(session.cache.responses.size(), "bytes")
    report(
        hits=sum(session.get(f"{site}/1/{n}").from_cache for n in range(PAGES)),
        served=digest(served),
        cached=digest(response.content for response in session.cache.sorted(key="size")),
        redirects=len(session.cache.redirects),
    )
