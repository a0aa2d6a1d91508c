"""Typed live settings: ``kv.settings(Shop, "shop/", "secrets/shop/")``.

The *model* is the program's class, here ``Shop``. The subpackage ``binding`` turns keys into an
instance of it. These modules keep the instance up to date:

- ``live`` has the classes that a program uses.
- ``prefix_reader`` reads the keys of all prefixes at one revision.
- ``following`` gets each new state of the keys, with the help of ``watches``.
- ``last_good`` accepts or refuses that state, and logs what has changed.
- ``callbacks`` calls the program's ``on_change``.
- ``cache`` saves the last valid keys, and ``reporting`` publishes one of the ``records`` that
  ``cloudctl rollout`` reads. ``cloudctl run`` uses ``cache`` and ``records``, too.
- ``crashes`` keeps a service's last crash, also for ``cloudctl run``. ``program_errors`` decides
  which exceptions are crashes.
"""
