"""Protects a program from common mistakes in the use of a client."""
