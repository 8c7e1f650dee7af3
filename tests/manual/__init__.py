"""Tests that the manual is true: its programs run as printed."""
