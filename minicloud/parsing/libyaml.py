"""PyYAML's binding of libyaml, which is our only parser of YAML.

All wheels of PyYAML have the binding, but a build from source may lack it. Importing this module
then ends the program with one line. ``cloudctl get`` and ``cloudctl run`` do not import it.
"""

try:
    from yaml.cyaml import CSafeDumper, CSafeLoader
except ImportError:
    raise SystemExit(
        "minicloud needs a PyYAML with libyaml. Install PyYAML from a wheel, or build it with libyaml."
    ) from None

__all__ = ["CSafeDumper", "CSafeLoader"]
