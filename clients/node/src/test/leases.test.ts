import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Script } from "./leases/script.js";

const file = new URL("../../../conformance/leases.json", import.meta.url);
const table = JSON.parse(readFileSync(file, "utf8"));

// Most cases end with a lost lock, and Node.js would print a warning for each.
process.removeAllListeners("warning");

for (const { name, settings, opening, steps, quorum, subscription, ...rest } of table.cases) {
  test(name, () => {
    const all = { ...table.settings, ...settings };
    const {
      hold_at_least: holdAtLeast,
      hold_at_most: holdAtMost,
      failover_timeout: failoverTimeout,
      ...others
    } = all;
    const given = Object.entries(others).filter(([, value]) => value !== null);
    const options = {
      owner: "o",
      holdAtLeast,
      holdAtMost,
      failoverTimeout,
      ...Object.fromEntries(given),
    };
    const coordinators = quorum ? (rest.coordinators ?? 1) : 0;
    const info = rest.info ? undefined : table.info;
    const script = new Script(options, rest.keys, coordinators, subscription === "refused", info);
    return script.run([...(opening ? table.openings[opening] : []), ...steps]);
  });
}
