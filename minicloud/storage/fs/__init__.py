"""The file system, as the rest of the storage uses it.

Begin with ``files``, the interface. ``real_files`` implements it for a real disk, and
``timed_files`` measures its operations. ``atomic_files`` replaces a file in one step, and
``garbage`` removes large files in small steps.
"""
