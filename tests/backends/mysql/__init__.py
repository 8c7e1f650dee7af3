"""Locks on MariaDB and MySQL. The backend `mysql` is MariaDB."""
