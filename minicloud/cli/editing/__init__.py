"""The parts of ``cloudctl edit``: the text that the user edits, its file, and the editor.

Begin with ``drafts``, which defines that text. ``value_draft`` and ``folder_draft`` are its two
kinds. ``draft_file`` keeps the text on disk, and ``editor`` runs the editor.
"""
