"""Lines of the wire format, made by hand."""

import json


def line(fields, **changes):
    return json.dumps(fields | changes).encode()
