"""Runs whole server applications on SQLite and on Quorumlite. See ../README.md."""
