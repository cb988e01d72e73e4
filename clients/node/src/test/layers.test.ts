import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { posix } from "node:path";
import { test } from "node:test";

const LAYERS = [
  "protocol",
  "adapters",
  "transport",
  "lease",
  "acquire",
  "api",
  "index.ts",
  "testing",
];
const SOURCE = new URL("../../src/", import.meta.url);

const layerOf = (path: string) => LAYERS.indexOf(path.split("/")[0] ?? "");
const files = readdirSync(SOURCE, { recursive: true, encoding: "utf8" })
  .filter((path) => path.endsWith(".ts") && !path.startsWith("test/"))
  .map((path) => ({ path, text: readFileSync(new URL(path, SOURCE), "utf8") }));

test("each layer imports only Node.js and the layers below it", () => {
  assert(files.length > LAYERS.length);
  for (const { path, text } of files) {
    assert(layerOf(path) >= 0, `${path} is in no layer`);
    for (const [, name = ""] of text.matchAll(/(?:from |import ?\(?|require\()"([^"]+)"/g)) {
      const layer = layerOf(posix.join(posix.dirname(path), name));
      const isBelow = name.startsWith(".") && layer >= 0 && layer <= layerOf(path);
      assert(isBelow || name.startsWith("node:"), `${path} imports ${name}`);
    }
  }
});

test("only the clock reads the time and sets timers", () => {
  const usesTime = /performance\.now|Date\.now|set(Timeout|Interval)/;
  const users = files.filter(({ text }) => usesTime.test(text)).map(({ path }) => path);
  assert.deepEqual(users, ["transport/clock.ts"]);
});
