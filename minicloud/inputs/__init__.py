"""Reads what users supply: files, pipes and request bodies.

``text`` turns bytes into text, whichever way they were saved. ``json_text``, ``yaml_text``, ``toml_text`` and ``env_text`` parse that text.
They keep numbers as they are written, and their errors name the line. ``yaml_aliases`` bounds what a YAML file stands for.
``entries`` reads one key with its value, as an export has it.
``connection`` decides which cluster the options, the variables and a ``client_folder`` name.
"""
