"""Decides which servers, token and CA a client uses, for ``cloudctl`` and the Python clients.

Begin with ``connection``, which chooses between the options, the environment variables and a
``client_folder``. ``token_file`` reads a token, and ``inherited`` records which variables a parent
``cloudctl`` has set.
"""
