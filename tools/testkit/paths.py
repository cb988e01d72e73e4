"""Where the checkout, the servers and the module are."""

import os
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
SERVERS = Path(os.environ.get("REDIS_LOCK_SERVERS", ROOT / ".servers")).resolve()
MODULE = Path(
    os.environ.get("REDIS_LOCK_MODULE", ROOT / "target/release/libredis_lock.so")
).resolve()
