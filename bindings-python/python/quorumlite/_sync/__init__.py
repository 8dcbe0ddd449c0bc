# @generated from _async/__init__.py by scripts/generate_sync.py.
"""The synchronous classes. ``scripts/generate_sync.py`` generates ``_sync`` from ``_async``."""
