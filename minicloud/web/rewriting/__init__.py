"""The building blocks of ``POST /undo``, ``POST /apply`` and ``POST /copy``.

These requests are *rewrites*: they bring a set of keys into a wanted state. They share these
modules:

- ``options``: the query parameters.
- ``documents``: the response bodies.
- ``shown_plans``: the ``plan`` string, which ties a write to the dry run that preceded it.
- ``rewriter``: the phases of a request, and what it has written so far.

A client may send the same request several times with the same ``Idempotency-Key``; each of these is
an *attempt*. A *step* is one ``Rewrite`` command, which makes one revision.

Only an undo needs ``undo_filters``, which removes keys from a plan, and ``undo_errors``, which
builds the messages about keys that the undo cannot take back.

An undo does not change every key that it finds. These terms say why:

- A key is *in use* if it now has a TTL or a lease, or is a lock. No undo changes such a key.
- A key is *left out* if the user has asked to undo it, but that is not safe. For example, somebody
  else has changed the key since. Then the whole undo fails, unless the user has allowed a *partial*
  undo.
- A key is *skipped* if it is in use and merely lies under the prefix of an undo. That is harmless:
  the undo goes on without the key.
"""
