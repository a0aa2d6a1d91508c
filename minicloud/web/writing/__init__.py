"""Code that is shared by the routes that write.

Begin with ``proposing``, which gets a command to the leader. ``attributions`` finds a write's
author and note, and ``renewals`` keeps leases through a fail-over.
"""
