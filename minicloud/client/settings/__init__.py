"""Typed live settings: ``kv.settings(Shop, "shop/", "secrets/shop/")``.

The *model* is the program's class, here ``Shop``. These modules turn keys into an instance of it:

- ``fields`` lists the fields of a model, whichever library has defined it.
- ``shapes`` describes the declared type of each field.
- ``matching`` finds the field that a key sets.
- ``scalars`` reads one value, and ``conversion`` builds the instance in a tree of ``slots``.
- ``defaults`` keeps the rest of a default model if keys set only a part of it.
- ``faults`` explains why keys do not fit, without showing any value.

These modules keep the instance up to date:

- ``live`` has the classes that a program uses.
- ``following`` gets each new state of the keys, with the help of ``watches``.
- ``keeping`` accepts or refuses that state, and logs what has changed.
- ``callbacks`` calls the program's ``on_change``.
- ``cache`` saves the last valid keys, and ``reporting`` publishes one of the ``records`` that
  ``cloudctl rollout`` reads. ``cloudctl run`` uses ``cache`` and ``records``, too.
"""
