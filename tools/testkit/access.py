"""The ACL rules that the operating guide recommends, so that tests use the very same."""

import re

from .paths import ROOT


def documented_rules(*roles: str) -> list[str]:
    """The rules of these rows of the table "Access", as arguments of ACL SETUSER."""
    page = (ROOT / "docs/operations.md").read_text()
    section = page.split("\n## Access\n")[1].split("\n## ")[0]
    rows = dict(re.findall(r"^\| (.+?) \| `(.+?)`", section, re.MULTILINE))
    return [rule for role in roles for rule in rows[role].replace("\\|", "|").split()]
