"""Django's database backend.

DATABASES = {"default": {"ENGINE": "quorumlite.django", "NAME": BASE_DIR / "data"}}

It is Django's own backend for SQLite, on a connection from ``quorumlite.dbapi2``. See
docs/reference/python.md.
"""
