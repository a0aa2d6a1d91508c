"""Serves the metrics and the dashboard. The dashboard's files are kept in memory."""

from __future__ import annotations

import gzip
import hashlib
import re
from collections.abc import Mapping
from functools import cached_property
from pathlib import Path
from typing import Protocol
from urllib.parse import unquote_to_bytes

from attrs import frozen

from minicloud.http.messages import NO_STORE, REVALIDATE, TEXT_TYPE, LazyResponse, Response
from minicloud.web.limits import MAX_STATIC_FILE_BYTES, MAX_STATIC_FILES
from minicloud.web.request import KvRequest
from minicloud.web.routes import Access, route, unknown_path
from minicloud.web.settings import MetricsPage

DASHBOARD_FILE = b"index.html"

_TYPES = {
    ".css": b"text/css; charset=utf-8",
    ".html": b"text/html; charset=utf-8",
    ".ico": b"image/x-icon",
    ".js": b"text/javascript; charset=utf-8",
    ".json": b"application/json",
    ".mjs": b"text/javascript; charset=utf-8",
    ".png": b"image/png",
    ".svg": b"image/svg+xml",
    ".txt": b"text/plain; charset=utf-8",
    ".woff2": b"font/woff2",
}
"""Content types by file suffix. The mimetypes module is not used, because its results depend on the machine."""

_POLICY = (
    b"Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; "
    b"font-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'\r\n"
    b"Referrer-Policy: no-referrer\r\n"
    b"Cross-Origin-Opener-Policy: same-origin\r\n"
)
"""Security headers of the dashboard. They allow only files from this node, and no inline scripts, so a hostile value cannot run code."""

_IMMUTABLE = b"Cache-Control: max-age=31536000, immutable\r\n"
"""Lets a browser cache a file for a year. Use it only if the file gets a new URL whenever its content changes."""

_ACCEPTS_GZIP = re.compile(rb"(?:^|,)\s*gzip\s*(?:$|,|;\s*q=(?:1|0\.0*[1-9]))", re.IGNORECASE)
"""Matches an ``Accept-Encoding`` that names gzip with a weight above 0 (RFC 9110, section 12.5.3)."""


@frozen
class StaticFile:
    """One file, ready to send."""

    content: bytes
    content_type: bytes
    etag: bytes

    @cached_property
    def compressed(self) -> StaticFile:
        """The file in gzip, which makes the dashboard a third as large. It is another representation, so it has another tag."""
        return StaticFile(gzip.compress(self.content, mtime=0), self.content_type, self.etag[:-1] + b'-gzip"')


def read_folder(folder: Path) -> dict[bytes, StaticFile]:
    """Return all files below a folder, keyed by their relative POSIX path in UTF-8.

    Hidden files, links out of the folder and files of unknown type are skipped. Only the returned files are ever served: no
    file path is built from a request. Raises OSError, and ValueError for too many or too large files.
    """
    files: dict[bytes, StaticFile] = {}
    root = folder.resolve()
    for path in sorted(folder.rglob("*")):
        name = path.relative_to(folder).as_posix()
        content_type = _TYPES.get(path.suffix.lower())
        hidden = any(part.startswith(".") for part in name.split("/"))
        if content_type is None or hidden or not path.is_file() or not path.resolve().is_relative_to(root):
            continue
        content = path.read_bytes()
        if len(content) > MAX_STATIC_FILE_BYTES or len(files) >= MAX_STATIC_FILES:
            raise ValueError(
                f"{path}: expected at most {MAX_STATIC_FILES} files of up to {MAX_STATIC_FILE_BYTES} bytes"
            )
        files[name.encode("utf-8")] = StaticFile(content, content_type, b'"%b"' % _digest(content))
    return files


def _digest(content: bytes) -> bytes:
    return hashlib.sha256(content).hexdigest()[:16].encode("ascii")


class Pages:
    """The dashboard's files.

    The page loads them from ``static/@<digest of all files>/``, so browsers can cache them until any file changes.
    All URLs are relative, so the dashboard works behind a proxy that adds a path prefix.
    """

    def __init__(self, files: Mapping[bytes, StaticFile]) -> None:
        self.files = files
        self.version = b"@" + _digest(b"".join(name + file.etag for name, file in sorted(files.items())))
        self.dashboard = self._link_to_version(files.get(DASHBOARD_FILE))

    def _link_to_version(self, page: StaticFile | None) -> StaticFile | None:
        if page is None:
            return None
        content = page.content.replace(b'"static/', b'"static/%b/' % self.version)
        return StaticFile(content, page.content_type, b'"%b"' % _digest(content))


class HasPages(Protocol):
    """The attributes of the site that these routes use."""

    pages: Pages
    metrics_page: MetricsPage


@route("GET", "/", Access.OPEN, returns=(), otherwise=("302",))
def home(site: HasPages, request: KvRequest) -> Response:
    """Redirect a browser to the dashboard."""
    return Response(302, b"", TEXT_TYPE, b"Location: dashboard\r\n")


@route("GET", "/dashboard", Access.OPEN, returns=_TYPES[".html"], otherwise=("304", "404 unknown_path"))
def dashboard(site: HasPages, request: KvRequest) -> Response:
    """Show the dashboard."""
    return _send(site.pages.dashboard, request, REVALIDATE)


@route(
    "GET",
    "/static/{name}",
    Access.OPEN,
    returns=tuple(_TYPES.values()),
    otherwise=("304", "404 unknown_path"),
)
def static(site: HasPages, request: KvRequest) -> Response:
    """Return one of the dashboard's files."""
    pages, name = site.pages, unquote_to_bytes(request.rest)
    if not name.startswith(b"@"):
        return _send(pages.files.get(name), request, REVALIDATE)
    # During an upgrade, the URL may contain the digest of another node's files. Our file may differ, so do not mark it immutable.
    version, _, name = name.partition(b"/")
    return _send(pages.files.get(name), request, _IMMUTABLE if version == pages.version else REVALIDATE)


def _send(file: StaticFile | None, request: KvRequest, cache_control: bytes) -> Response:
    if file is None:
        raise unknown_path()
    encoding = b""
    if _ACCEPTS_GZIP.search(request.headers.get(b"accept-encoding", b"")):
        file, encoding = file.compressed, b"Content-Encoding: gzip\r\n"
    lines = b"ETag: %b\r\nVary: Accept-Encoding\r\n%b%b" % (file.etag, cache_control, _POLICY)
    if file.etag in request.headers.get(b"if-none-match", b""):
        return Response(304, header_lines=lines)
    return Response(200, file.content, file.content_type, lines + encoding)


@route("GET", "/metrics", Access.OPEN, returns=(TEXT_TYPE, b"application/openmetrics-text"), is_vital=True)
def metrics(site: HasPages, request: KvRequest) -> Response:
    """Return the metrics, in the format that ``Accept`` asks for."""
    content_type, build = site.metrics_page(request.headers.get(b"accept", b"").decode("latin-1"))
    return LazyResponse(200, content_type=content_type.encode("ascii"), header_lines=NO_STORE, build=build)
