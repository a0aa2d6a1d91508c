"""The protocol of services, which typed settings, ``cloudctl run`` and ``cloudctl rollout`` share.

- ``prefix_reader`` reads the keys of a service's prefixes at one revision.
- ``records`` describes what each instance publishes about its settings.
- ``crashes`` keeps a service's last crash.
"""
