"""The blocks of the guide's pages, and the files that its reader has."""

import re
from pathlib import Path

from .paths import ROOT
from .tls import make_certificates


def text(page: str) -> str:
    """The English page with this file name."""
    paths = (ROOT / "docs" / folder / page for folder in ("operate", "reference", "."))
    return next(path for path in paths if path.exists()).read_text()


def block(page: str, *words: str, language: str = r"\w+") -> str:
    """The only block of a page in docs/ that has all of these words."""
    blocks: list[str] = re.findall(rf"^```{language}\n(.*?)^```", text(page), re.M | re.S)
    (found,) = {code for code in blocks if all(word in code for word in words)}
    return found


def with_password(lines: str, password: str) -> str:
    """Fills a password into lines of a job's environment file, by the rule in jobs.md."""
    return lines.replace("PASSWORD", re.sub(r'["\\$`]', r"\\\g<0>", password))


def make_tls_files(folder: Path, *hosts: str) -> None:
    """Creates the files that the manual names. The certificate has no address, only names."""
    make_certificates(folder, ",".join(f"DNS:{host}" for host in hosts))
    for suffix in ("crt", "key"):
        (folder / f"node.{suffix}").rename(folder / f"client.{suffix}")
