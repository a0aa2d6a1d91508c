"""The parts of ``cloudctl edit``: the text that the user edits, its file, and the editor."""
