"""The asynchronous classes. ``scripts/generate_sync.py`` generates ``_sync`` from ``_async``."""
