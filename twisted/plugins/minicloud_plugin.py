"""The ``minicloud`` command of twistd and twist. Twisted imports the named module only when the
command is used.
"""

from twisted.application.service import ServiceMaker

minicloud = ServiceMaker(
    "minicloud", "minicloud.service.command", "A node of a distributed key-value store on Raft consensus.", "minicloud"
)
