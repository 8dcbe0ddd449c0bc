"""Runs Home Assistant as docs/guides/three-machines.md describes (`make deployment-test`)."""
