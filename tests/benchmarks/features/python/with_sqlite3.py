"""A program that only knows `sqlite3`. It runs once alone and once under `quorumlite run`."""

from contextlib import closing

from driver import DRIVER_FEATURES, Driver
from protocol import serve

with closing(Driver()) as driver:
    serve(DRIVER_FEATURES, sqlite=driver, quorumlite=driver)
