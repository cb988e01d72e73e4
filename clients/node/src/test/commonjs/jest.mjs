import { spawnSync } from "node:child_process";
import { Server } from "../../../dist/test/server.js";

const server = await Server.start();
const { status } = spawnSync(
  "node_modules/.bin/jest",
  ["--no-watchman", "--runInBand", "test.cjs"],
  {
    env: { ...process.env, PORT: server.port },
    stdio: "inherit",
    timeout: 120_000,
  },
);
await server.stop();
process.exitCode = status ?? 1;
