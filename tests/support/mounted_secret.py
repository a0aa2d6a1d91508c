"""A folder that changes as Kubernetes changes a mounted Secret."""

import shutil
import tempfile
from pathlib import Path


def mount(folder: Path, **files: str) -> None:
    """Replace all files at once: each is a symbolic link through ``..data``, which is swapped."""
    folder.mkdir(parents=True, exist_ok=True)
    data = folder / "..data"
    old = data.resolve() if data.exists() else None
    new = Path(tempfile.mkdtemp(prefix="..", dir=folder))
    for name, text in files.items():
        (new / name).write_text(text, encoding="utf-8")
    (folder / "..data_tmp").symlink_to(new.name)
    (folder / "..data_tmp").replace(data)
    for name in files:
        if not (folder / name).is_symlink():
            (folder / name).symlink_to(f"..data/{name}")
    if old is not None:
        shutil.rmtree(old)
