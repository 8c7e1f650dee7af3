"""Takes every server and worker recipe of the manual through the same five events. See README.md."""
