"""TLS for Twisted's connections, on the standard library's ``ssl``.

Twisted's own TLS needs pyOpenSSL, which is slow to import and to call, and it cannot send at once.
``tests/releases/tls/table.py`` lists what is accepted and what is refused.
"""
