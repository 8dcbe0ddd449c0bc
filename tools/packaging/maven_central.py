"""Signs the Maven artifacts and publishes them as one bundle, through the Central Portal's API.

Sonatype's Maven plugin publishes what Maven has just built, not files that exist already.
The API is described at https://central.sonatype.org/publish/publish-portal-api/.
"""

import base64
import hashlib
import json
import os
import tempfile
import uuid
from dataclasses import dataclass
from pathlib import Path

import project
from project import PackagingError, run, say, wait_until, write_zip
from registries import Registry, download_digest, request


def secret(name):
    if not (value := os.environ.get(name)):
        raise PackagingError(f"{name} is not set: see docs/releasing.md")
    return value


def sign(files):
    """Returns the detached signature of each file, by the key in MAVEN_SIGNING_KEY."""
    with tempfile.TemporaryDirectory() as home:
        key, passphrase = Path(home, "key"), Path(home, "passphrase")
        key.write_text(secret("MAVEN_SIGNING_KEY"))
        passphrase.write_text(os.environ.get("MAVEN_SIGNING_PASSPHRASE", ""))
        gpg = ["gpg", "--homedir", home, "--batch", "--quiet", "--pinentry-mode", "loopback"]
        gpg += ["--passphrase-file", passphrase]
        try:
            run(*gpg, "--import", key)
            options = ["--armor", "--detach-sign", "--output", "-"]
            return {file: run(*gpg, *options, file, capture=True) for file in files}
        finally:
            run("gpgconf", "--homedir", home, "--kill", "gpg-agent")


@dataclass
class MavenCentral(Registry):
    repository: str = "https://repo1.maven.org/maven2"
    portal: str = "https://central.sonatype.com/api/v1/publisher"

    def batches(self):
        files = sorted(self.dist.glob("maven/io/quorumlite/*/*/*"))
        return [[file for file in files if file.suffix in (".pom", ".jar", ".aar")]]

    def path(self, file):
        return file.relative_to(self.dist / "maven").as_posix()

    def published(self, file):
        return download_digest(f"{self.repository}/{self.path(file)}")

    def bundle(self, files):
        entries = {}
        for file, signature in sign(files).items():
            path, content = self.path(file), file.read_bytes()
            entries |= {path: content, f"{path}.asc": signature}
            for algorithm in ("md5", "sha1"):
                entries[f"{path}.{algorithm}"] = hashlib.new(algorithm, content).hexdigest()
        with tempfile.TemporaryDirectory() as folder:
            return write_zip(Path(folder, "bundle.zip"), entries).read_bytes()

    def post(self, path, body=b"", headers=None):
        token = f"{secret('MAVEN_CENTRAL_USERNAME')}:{secret('MAVEN_CENTRAL_PASSWORD')}"
        authorization = {"Authorization": f"Bearer {base64.b64encode(token.encode()).decode()}"}
        return request(f"{self.portal}/{path}", body, authorization | (headers or {})).decode()

    def upload(self, files):
        boundary = uuid.uuid4().hex
        head = (
            f"--{boundary}\r\n"
            'Content-Disposition: form-data; name="bundle"; filename="bundle.zip"\r\n'
            "Content-Type: application/octet-stream\r\n\r\n"
        )
        deployment = self.post(
            f"upload?name=quorumlite-{project.version()}&publishingType=AUTOMATIC",
            head.encode() + self.bundle(files) + f"\r\n--{boundary}--\r\n".encode(),
            {"Content-Type": f"multipart/form-data; boundary={boundary}"},
        )
        say(f"uploaded the deployment {deployment}")

        def is_published():
            status = json.loads(self.post(f"status?id={deployment}"))
            if status["deploymentState"] == "FAILED":
                raise PackagingError(f"Maven Central refused the bundle: {status.get('errors')}")
            return status["deploymentState"] == "PUBLISHED"

        wait_until(is_published, f"the deployment {deployment} to be published")
