"""The parts of ``POST /undo`` and ``POST /apply``. Both are *rewrites*: they bring keys into a wanted state.

``options`` has their parameters, ``documents`` their responses, ``shown_plans`` what links a write to
its dry run, and ``rewriter`` the phases of a request. Only an undo needs ``narrowing``, which takes
keys out of a plan, and ``obstacles``, which puts into words what it cannot take back.
"""
