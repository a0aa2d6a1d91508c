"""Measures and tunes the process of a node: its event loop, memory, files and signals.

- ``process`` handles signals and moves the process to the background.
- ``open_files`` and ``memory_limit`` find the limits of the process.
- ``resources`` measures the use of memory and disk space, and ``reactor_lag`` measures stalls.
- ``disk_time`` measures how long the node waits for files.
- ``awake_clock`` stands still while the process is paused.
- ``event_loop`` makes each iteration of the reactor cheaper.
- ``heap`` reuses large blocks of memory, and returns unused ones to the system.
"""
