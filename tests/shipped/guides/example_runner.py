"""Follows the examples of a guide in the order that a test chooses."""

from abc import ABC, abstractmethod

from tests.shipped.guides.answering import answering
from tests.shipped.guides.output import matches
from tests.support.document import Example


class ExampleRunner(ABC):
    """Finds examples by their words. ``unread`` has those that the test has not used yet."""

    def __init__(self, examples: list[Example]) -> None:
        self.unread = examples

    @abstractmethod
    def run(self, commands: str) -> str:
        """Run commands, stop at the first that fails, and return the output."""

    def read(self, words: str) -> Example:
        """Return the first example with these words that has not been read yet."""
        example = next(each for each in self.unread if words in each.block.text)
        self.unread.remove(example)
        return example

    def follow(self, words: str, typed: str = "") -> str:
        """Run an example, answer its question with ``typed``, and compare its output."""
        example = self.read(words)
        output = self.run(answering(typed, example.block.text) if typed else example.block.text)
        assert example.output is None or matches(example.output.text, output), f"{example.place}:\n{output}"
        return output
