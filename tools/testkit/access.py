"""The ACL rules that the operating guide recommends, so that tests use the very same."""

from .paths import ROOT


def documented_rules(role: str, on: str = "server") -> list[str]:
    """A list of the table "Access", as arguments of ACL SETUSER.

    `on` is the column: server, coordinator or Sentinel.
    """
    page = (ROOT / "docs/operate/operations.md").read_text()
    section = page.split("\n## Access\n")[1].split("\n## ")[0]
    head, *rows = (line[2:-2].split(" | ") for line in section.splitlines() if line[:2] == "| ")
    (row,) = (row for row in rows if row[0] == role)
    return row[head.index(f"on a {on}")].strip("`").replace("\\|", "|").split()
