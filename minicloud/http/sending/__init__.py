"""The HTTP client of the nodes and of ``cloudctl``.

- ``sender``: sends a request with treq and waits for the response.
- ``endpoints``: connects to addresses and host names.
- ``handshakes``: sets up TLS.
- ``names``: looks up host names.
- ``bodies``: writes request bodies and collects response bodies.
- ``streams``: reads response bodies piece by piece.
- ``failures``: explains errors.
"""
