"""A Django application on a cluster, under load and faults. See README.md."""
