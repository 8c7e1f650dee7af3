"""Takes every server and worker recipe of the manual through the same events. See README.md."""
