"""A bucket in memory that speaks as much of S3 as Logmesh needs. Steps and checks use its objects directly."""

import hashlib
import re
import threading
import time
from dataclasses import dataclass
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit

ADDRESS = ("127.0.0.1", 9000)
ENDPOINT = "http://{}:{}".format(*ADDRESS)
NAME = "logs"
BACKUPS = "backups"
MARKER = "v1/archive-id"
# The keys of each kind of object, below the prefix of a location.
KINDS = {"records": r"v1/\d+/", "state": r"v1/(state|backups|backups-copy)/", "marker": f"{MARKER}|logmesh-backup"}


@dataclass(eq=False)
class Object:
    content: bytes
    # By the wall clock of the play, and by the monotonic clock.
    modified: float
    written: float
    # Whether it is in a class of storage that cannot be read at once.
    is_cold: bool = False


class Bucket:
    def __init__(self, now):
        self.now, self.objects = now, {}
        # The objects that the driver has taken away, and can put back.
        self.aside = {}
        # The names of the nodes that get a 503.
        self.refused = set()
        # The keys and objects that were replaced or deleted. None without versioning.
        self.versions = None
        # Whether uploads need a checksum, as with Object Lock.
        self.is_locked = False
        server = ThreadingHTTPServer(ADDRESS, Handler)
        server.bucket = self
        # Killed nodes reset their connections.
        server.handle_error = lambda *_: None
        threading.Thread(target=server.serve_forever, daemon=True).start()

    def put(self, key, content):
        self.keep_version(key)
        self.objects[key] = Object(content, self.now(), time.monotonic())

    def keep_version(self, key):
        if self.versions is not None and (old := self.objects.get(key)):
            self.versions.append((key, old))

    def cold(self):
        return [found for found in self.objects.copy().values() if found.is_cold]

    def find(self, prefix, kind=None, aside=False):
        """Returns the objects of a location by their keys, in order."""
        pattern = re.compile(f"{prefix}/({KINDS[kind] if kind else ''})")
        objects = (self.aside if aside else self.objects).copy()
        return {key: objects[key] for key in sorted(objects) if pattern.match(key)}


def location(prefix):
    return f"s3://{NAME}/{prefix}"


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def serve(self):
        bucket, url = self.server.bucket, urlsplit(self.path)
        key = unquote(url.path).removeprefix(f"/{NAME}").removeprefix("/")
        length = int(self.headers.get("Content-Length", 0))
        content = self.rfile.read(length)
        client = re.search(r"Credential=(\w+)", self.headers.get("Authorization", ""))
        names = "\n".join(self.headers)
        if len(content) < length:
            self.close_connection = True
        elif client and client[1] in bucket.refused:
            self.refuse(503, "ServiceUnavailable")
        elif not key:
            self.list(dict(parse_qsl(url.query, keep_blank_values=True)))
        elif self.command == "PUT" and bucket.is_locked and not re.search("(?im)^(content-md5|x-amz-checksum)", names):
            self.refuse(400, "InvalidRequest")
        elif self.command == "PUT":
            bucket.put(key, content)
            self.answer(200, headers={"ETag": tag(content)})
        elif self.command == "DELETE":
            bucket.keep_version(key)
            bucket.objects.pop(key, None)
            self.answer(204)
        else:
            self.read(bucket.objects.get(key))

    do_GET = do_HEAD = do_PUT = do_DELETE = serve

    def read(self, found):
        if not found:
            return self.refuse(404, "NoSuchKey")
        if found.is_cold and self.command == "GET":
            return self.refuse(403, "InvalidObjectState")
        headers = {"ETag": tag(found.content), "Last-Modified": formatdate(found.modified, usegmt=True)}
        headers |= {"x-amz-storage-class": "GLACIER"} if found.is_cold else {}
        wanted, size = re.fullmatch(r"bytes=(\d+)-(\d+)", self.headers.get("Range", "")), len(found.content)
        if not wanted:
            return self.answer(200, found.content, headers)
        first, last = int(wanted[1]), min(int(wanted[2]), size - 1)
        if first > last:
            return self.refuse(416, "InvalidRange")
        self.answer(206, found.content[first : last + 1], headers | {"Content-Range": f"bytes {first}-{last}/{size}"})

    def list(self, query):
        """Answers with one page, whatever its size."""
        if "list-type" not in query:
            return self.list_versions(query)
        prefix, entries = query.get("prefix", ""), {}
        for key, found in sorted(self.server.bucket.objects.copy().items()):
            if not key.startswith(prefix) or key <= query.get("start-after", ""):
                continue
            first, slash, _ = key.removeprefix(prefix).partition("/")
            if slash and query.get("delimiter"):
                entries[first] = f"<CommonPrefixes><Prefix>{prefix}{first}/</Prefix></CommonPrefixes>"
                continue
            modified = time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(found.modified))
            entries[key] = (
                f"<Contents><Key>{key}</Key><LastModified>{modified}</LastModified><ETag>{tag(found.content)}</ETag>"
                f"<Size>{len(found.content)}</Size>"
                f"<StorageClass>{'GLACIER' if found.is_cold else 'STANDARD'}</StorageClass></Contents>"
            )
        listed = "".join(sorted(entries.values(), key=lambda entry: entry.startswith("<CommonPrefixes>")))
        self.answer(200, f"<ListBucketResult><IsTruncated>false</IsTruncated>{listed}</ListBucketResult>".encode())

    def list_versions(self, query):
        versions = self.server.bucket.versions
        if "versioning" in query:
            status = "" if versions is None else "<Status>Enabled</Status>"
            return self.answer(200, f"<VersioningConfiguration>{status}</VersioningConfiguration>".encode())
        listed = "".join(
            f"<Version><Key>{key}</Key><VersionId>{number}</VersionId><IsLatest>false</IsLatest></Version>"
            for number, (key, _) in enumerate(versions or [])
            if key.startswith(query.get("prefix", ""))
        )
        self.answer(200, f"<ListVersionsResult>{listed}</ListVersionsResult>".encode())

    def refuse(self, status, code):
        self.answer(status, f"<Error><Code>{code}</Code></Error>".encode())

    def answer(self, status, content=b"", headers=None):
        self.send_response(status)
        for name, value in {"Content-Length": len(content), **(headers or {})}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(content)

    def log_message(self, *_):
        pass


def tag(content):
    return f'"{hashlib.md5(content).hexdigest()}"'
