"""One file for each application. See ../../README.md."""
