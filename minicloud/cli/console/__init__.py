"""Reads what the user types on a terminal, above all on Windows.

``hidden_input`` asks for a secret, with the help of ``windows_console`` on Windows. ``lost_quotes``
notices a value whose double quotes a Windows shell has removed.
"""
