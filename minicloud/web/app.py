"""Exports ``Site``, the HTTP application, with all of its routes registered.

Importing a module of the package ``routes`` adds that module's routes to the Klein app.
"""

from __future__ import annotations

from importlib import import_module
from pkgutil import iter_modules

from minicloud.web import routes
from minicloud.web.site import Site

for _module in iter_modules(routes.__path__):
    import_module(f"{routes.__name__}.{_module.name}")

__all__ = ["Site"]
