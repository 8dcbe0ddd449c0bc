# packages: beets==2.14.1
"""Three threads add albums to a music library. The `beet` command then edits and queries it."""

import os
import subprocess

from beets.library import Item, Library

from _scenario import digest, in_threads, report, scaled, steps

ALBUMS = scaled(60)
os.environ["BEETSDIR"] = os.getcwd()


def beet(*arguments):
    command = ["beet", "--library=app.db", *arguments]
    return subprocess.check_output(command, text=True).splitlines()


def add_albums(worker):
    artist = ["Björk", "Fela Kuti", "Mercedes Sosa"][worker]
    for n in steps(ALBUMS):
        tags = {"artist": artist, "albumartist": artist, "album": f"Album {n}", "year": 1970 + n}
        album = library.add_album(
            [
                Item(title=f"Song {t}", track=t, path=f"/music/{artist}/{n}/{t}.mp3", **tags)
                for t in range(5)
            ]
        )
        album["mood"] = "calm" if n % 2 else "lively"
        album.store()


beet("stats")
library = Library("app.db")
in_threads(add_albums, 3)
beet("modify", "--yes", "--nowrite", "--nomove", "artist::^Bj", "track:1", "rating=5")
beet("remove", "--force", "--album", "year:1971")
report(
    items=digest(beet("list", "--format=$artist $album $title $mood $rating $path")),
    rated=digest(map(str, library.items("rating:5"))),
    calm=digest(map(str, library.albums("mood:calm year:1972.."))),
    stats=beet("stats"),
)
