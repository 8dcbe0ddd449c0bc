"""Runs Home Assistant as in docs/guides/existing-applications.md (`make deployment-test`)."""
