"""Fenced transactions on real databases."""
