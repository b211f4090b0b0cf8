"""The unit tests, which need no database. Run python3 -m unittest in the parent directory."""
