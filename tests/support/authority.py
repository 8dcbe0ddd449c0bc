"""Certificates for tests, from `openssl`."""

import subprocess
from pathlib import Path

from harness import HANG

NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
EXTENSIONS = "subjectAltName=IP:127.0.0.1\nextendedKeyUsage=serverAuth,clientAuth\n"


class Authority:
    """A certificate authority that keeps its files in `folder`."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.ca = str(folder / "ca.pem")
        (folder / "extensions").write_text(EXTENSIONS)
        self.openssl(f"req -x509 {NEW_KEY} -subj /CN=ca -days 365 -keyout ca.key -out ca.pem")

    def issue(self, name: str, days: int) -> tuple[str, str]:
        """Write a certificate for 127.0.0.1, whose common name is `name`, and its key."""
        self.openssl(f"req {NEW_KEY} -subj /CN={name} -keyout {name}.key -out {name}.csr")
        self.openssl(
            f"x509 -req -in {name}.csr -CA ca.pem -CAkey ca.key -CAcreateserial -days {days} "
            f"-extfile extensions -out {name}.pem"
        )
        return str(self.folder / f"{name}.pem"), str(self.folder / f"{name}.key")

    def openssl(self, arguments: str) -> None:
        subprocess.run(["openssl", *arguments.split()], cwd=self.folder, check=True, timeout=HANG)
