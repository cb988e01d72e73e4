"""A server behind TLS and a password."""

import subprocess
from pathlib import Path
from typing import Any

from . import flavours
from .process import free_port
from .server import Server


class TlsServer(Server):
    """Drivers connect by TLS. The control connection uses a plain port."""

    password = "correct horse"

    def __init__(self, home: Path, *settings: object, flavour: str | None = None) -> None:
        self._certificates = home.with_name(f"{home.name}-certificates")
        self.tls_ca = str(make_certificates(self._certificates))
        super().__init__(home, *settings, flavour=flavour or flavours.oldest("redis"))

    def _choose_ports(self) -> None:
        super()._choose_ports()
        self.tls_port = free_port()

    def _arguments(self) -> list[object]:
        return [
            *super()._arguments(),
            *("--requirepass", self.password),
            *("--tls-port", self.tls_port),
            *("--tls-auth-clients", "no"),
            *("--tls-ca-cert-file", self.tls_ca),
            *("--tls-cert-file", self._certificates / "node.crt"),
            *("--tls-key-file", self._certificates / "node.key"),
        ]

    def address(self) -> dict[str, Any]:
        return {**super().address(), "port": self.tls_port, "tls_ca": self.tls_ca}


def make_certificates(folder: Path, names: str = "IP:127.0.0.1") -> Path:
    """Creates a CA and a certificate for these names. Returns the CA certificate."""
    folder.mkdir()
    (folder / "names").write_text(f"subjectAltName={names}")
    key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    # Python 3.13 and later refuse a CA certificate without a key usage.
    usage = "-addext keyUsage=critical,keyCertSign"
    signer = "-CA ca.crt -CAkey ca.key -CAcreateserial"
    for command in (
        f"req -x509 {key} {usage} -keyout ca.key -out ca.crt -days 2 -subj /CN=authority",
        f"req {key} -keyout node.key -out node.csr -subj /CN=node",
        f"x509 -req -in node.csr {signer} -days 2 -extfile names -out node.crt",
    ):
        subprocess.run(["openssl", *command.split()], cwd=folder, check=True, capture_output=True)
    return folder / "ca.crt"
