"""TLS for Twisted's connections, implemented with the standard library's ``ssl``.

We do not use Twisted's own TLS, for two reasons. It needs pyOpenSSL, which is slow to import and to
call. And it cannot write to the socket immediately, which ``direct_writer`` does to cut latency.

``tests/releases/tls/table.py`` lists which certificates and settings are accepted or refused.
"""
