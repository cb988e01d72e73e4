"""The ACL rules that the operating guide recommends, so that tests use the very same."""

from .paths import ROOT


def documented_rules(role: str, on: str = "server") -> list[str]:
    """A role's block in the section "Access", as arguments of ACL SETUSER.

    `on` selects the subsection: server, coordinator or Sentinel.
    """
    page = (ROOT / "docs/operate/operations.md").read_text()
    section = page.split(f"\n### On a {on}\n")[1].split("\n#")[0]
    block = section.split(f"\n**{role}**")[1].split("\n```acl\n")[1]
    return block.split("\n```")[0].split()
