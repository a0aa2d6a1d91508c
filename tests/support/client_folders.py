"""Client folders for clusters of scripted servers."""

from pathlib import Path

from attrs import frozen


@frozen
class Folder:
    path: Path

    def list(self, *hosts: str) -> None:
        """Write the file ``servers``. A host without a scheme gets HTTPS."""
        self.write("servers", "\n".join(host if "://" in host else f"https://{host}" for host in hosts))

    def write(self, name: str, text: str) -> None:
        self.path.mkdir(exist_ok=True)
        (self.path / name).write_text(text)
