"""All methods that the three clients share.

A method is written once, as a coroutine in one of the base classes below. ``AsyncClient`` and ``TwistedClient`` inherit it. ``Client``
wraps it in one line, such as ``put = _blocking(Methods.put)``. ``transport`` explains how the same code runs in all three.
"""

from __future__ import annotations

from minicloud.client.administration import AdminMethods
from minicloud.client.history import HistoryMethods
from minicloud.client.transfers import TransferMethods


class Methods(TransferMethods, HistoryMethods, AdminMethods):
    """See the module."""
