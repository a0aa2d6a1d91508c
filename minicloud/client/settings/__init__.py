"""Typed live settings: ``kv.settings(Shop, "shop/", "secrets/shop/")``.

The *model* is the program's class, here ``Shop``. The subpackage ``binding`` turns keys into an
instance of it. These modules keep the instance up to date:

- ``live`` has the classes that a program uses.
- ``following`` gets each new state of the keys, with the help of ``watches``.
- ``last_good`` accepts or refuses that state, and logs what has changed.
- ``callbacks`` calls the program's ``on_change``.
- ``cache`` saves the last valid keys. ``cloudctl run`` uses it, too.
- ``reporting`` publishes the record that ``cloudctl rollout`` reads, and the program's crash.
  ``program_errors`` decides which exceptions are crashes.

``client.services`` reads the keys, and defines the records and crashes.
"""
