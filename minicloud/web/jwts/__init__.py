"""Accepts the JWTs of pipelines and pods as bearer tokens.

- ``key_sets``: reads an issuer's public keys from a JWKS.
- ``issuers``: keeps those keys current.
- ``verifier``: checks a JWT, and finds its issuer and its subject.

``middleware.access`` then looks up the token that has this pair. PyJWT is imported only where a key
is read or used, so a node without issuers never loads it.
"""
