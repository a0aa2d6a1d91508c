"""Protects a program from common mistakes in the use of a client.

- ``did_you_mean`` adds the right name to the error for a wrong method or keyword.
- ``misuse_warnings`` warns of code that looks right, but cannot work.
- ``forks`` keeps a forked child away from its parent's connections.
- ``with_statements`` notices a ``with`` block that has ended without its ``__exit__``.
"""
