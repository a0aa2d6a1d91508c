"""Parses the text that users supply in files, pipes and request bodies.

``text`` turns bytes into text. ``json_text``, ``yaml_text``, ``toml_text``, ``env_text``,
``dotenv_text`` and ``properties_text`` parse the decoded text. They keep numbers as they are
written, and their errors name the line. ``yaml_aliases`` limits how far the aliases of a YAML file
may expand. ``entries`` reads one key with its value, in the format of an export. ``nested`` turns
nested settings into keys.
"""
