"""Binds keys to the fields of a program's model, and builds an instance of that model."""
