"""Typed live settings: ``kv.settings(Shop, "shop/", "secrets/shop/")``.

The *model* is the program's class, here ``Shop``. These modules turn keys into an instance of it:

- ``fields`` lists the fields of a model, whichever library has defined it. ``options`` reads the
  options of a BaseSettings.
- ``shapes`` describes the declared type of each field.
- ``names`` decides which keys belong to the model. ``matching`` finds the field for a usual name,
  ``variables`` for a name that a BaseSettings declares, and ``nesting`` tracks what is set.
- ``scalars`` reads one value, and ``conversion`` builds the instance in a tree of ``slots``.
  ``validators`` decides which values go to pydantic's "before" validators unconverted.
- ``defaults`` keeps the rest of a default model if keys set only a part of it, and ``generated``
  keeps random defaults.
- ``causes`` traces a model's error to its keys, ``faults`` explains it without showing any value,
  and ``hints`` names the field that a misspelt key resembles.

These modules keep the instance up to date:

- ``live`` has the classes that a program uses.
- ``following`` gets each new state of the keys, with the help of ``watches``.
- ``keeping`` accepts or refuses that state, and logs what has changed.
- ``callbacks`` calls the program's ``on_change``.
- ``cache`` saves the last valid keys, and ``reporting`` publishes one of the ``records`` that
  ``cloudctl rollout`` reads. ``cloudctl run`` uses ``cache`` and ``records``, too.
"""
