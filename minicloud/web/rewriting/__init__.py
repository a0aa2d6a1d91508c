"""What ``POST /undo`` and ``POST /apply`` share. Both are *rewrites*: they bring keys into a wanted state.

``options`` has their parameters, ``documents`` their responses, and ``rewriter`` the phases of a request.
"""
