import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Script } from "./leases/script.js";

const file = new URL("../../../conformance/leases.json", import.meta.url);
const table = JSON.parse(readFileSync(file, "utf8"));

// Most cases end with a lost lock.
process.removeAllListeners("warning");

for (const { name, settings, opening, steps, quorum, subscription } of table.cases) {
  test(name, () => {
    const { hold_at_least: holdAtLeast, ...others } = { ...table.settings, ...settings };
    const given = Object.entries(others).filter(([, value]) => value !== null);
    const options = { owner: "o", holdAtLeast, ...Object.fromEntries(given) };
    const script = new Script(options, quorum, subscription === "refused");
    return script.run([...(opening ? table.openings[opening] : []), ...steps]);
  });
}
