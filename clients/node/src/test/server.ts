import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { fileURLToPath } from "node:url";

const ROOT = fileURLToPath(new URL("../../../../", import.meta.url));
export const MODULE = process.env.REDIS_LOCK_MODULE ?? `${ROOT}target/release/libredis_lock.so`;
const SERVERS = process.env.REDIS_LOCK_SERVERS ?? `${ROOT}.servers`;
const SERVER = process.env.REDIS_LOCK_SERVER ?? `${SERVERS}/default/server`;

/** A Redis server with the module, on a free port. */
export class Server {
  private constructor(
    readonly port: number,
    private readonly folder: string,
    private readonly process: ChildProcess,
  ) {}

  static async start(...settings: string[]): Promise<Server> {
    const port = await freePort();
    const folder = await mkdtemp(`${tmpdir()}/redis-lock-client-`);
    const own = ["--port", `${port}`, "--bind", "127.0.0.1", "--dir", folder, "--save", ""];
    const words = [...own, "--loadmodule", MODULE, ...settings];
    const process = spawn(SERVER, words);
    let log = "";
    await new Promise<void>((resolve, reject) => {
      process.once("exit", () => reject(new Error(`the server ended:\n${log}`)));
      process.stdout.on("data", (text) => {
        log += text;
        if (log.includes("Ready to accept connections")) resolve();
      });
    });
    return new Server(port, folder, process);
  }

  async stop(): Promise<void> {
    this.process.kill("SIGKILL");
    await once(this.process, "exit");
    await rm(this.folder, { recursive: true });
  }
}

/** A port that nobody listens on. That of the cluster bus, 10,000 higher, exists too. */
async function freePort(): Promise<number> {
  for (;;) {
    const probe = createServer().listen(0, "127.0.0.1");
    await once(probe, "listening");
    const { port } = probe.address() as { port: number };
    probe.close();
    await once(probe, "close");
    if (port < 55_000) return port;
  }
}
