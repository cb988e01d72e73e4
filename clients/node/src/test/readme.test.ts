import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFile, writeFile } from "node:fs/promises";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { Server } from "./server.js";

test("the code of the README and the reference runs, as one program that ends", async () => {
  const readme = await readFile(new URL("../../README.md", import.meta.url), "utf8");
  const reference = await readFile(new URL("../../REFERENCE.md", import.meta.url), "utf8");
  // The reference uses the README's client, so that is shut down last.
  const [use, shutDown] = readme.split("## Shut down");
  const pages = [use, reference, shutDown].join("");
  const blocks = [...pages.matchAll(/^```ts\n(.*?)^```/gms)].map(([, code]) => code);
  const server = await Server.start();
  try {
    const program = `${blocks.join("")}redis.quit();`.replace(
      "new Redis()",
      `new Redis(${server.port})`,
    );
    const file = fileURLToPath(new URL("readme.ts", import.meta.url));
    await writeFile(file, program);
    const { stdout } = await promisify(execFile)(process.execPath, [file], { timeout: 60_000 });
    assert.equal(stdout, "somebody else writes the report\nheld to the end\n");
  } finally {
    await server.stop();
  }
});
