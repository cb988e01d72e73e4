"""What the README and the reference show runs, from top to bottom."""

import pathlib
import re

README = pathlib.Path(__file__).parents[1] / "README.md"
REFERENCE = README.with_name("REFERENCE.md")


def test_examples_run(server, capsys):
    # The reference uses the README's client, so that is shut down last.
    use, shut_down = README.read_text().split("## Shut down")
    pages = use + REFERENCE.read_text() + shut_down
    # tests/interop/fastapi_bursts.py runs the FastAPI example.
    examples = "\n".join(re.findall(r"```python\n(?!from fastapi)(.*?)```", pages, re.DOTALL))
    exec(examples.replace("Redis()", f"Redis(port={server.port})"), {})
    assert server.call("GET", "order:17:state") == b"shipped"
    assert capsys.readouterr().out == "this process writes the report\n"
    assert sorted(server.call("KEYS", "*")) == [b"order:17:state", b"report:pages"]
