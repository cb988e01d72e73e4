import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { fileURLToPath } from "node:url";

const ROOT = fileURLToPath(new URL("../../../../", import.meta.url));
export const MODULE = process.env.REDIS_LOCK_MODULE ?? `${ROOT}target/release/libredis_lock.so`;
const SERVERS = process.env.REDIS_LOCK_SERVERS ?? `${ROOT}.servers`;
const SERVER = process.env.REDIS_LOCK_SERVER ?? `${SERVERS}/default/server`;

/** The first lines of a crash report, or the module's line for a panic that it caught. */
const FAULT = /BUG REPORT START.*(?:\n.*){0,20}|a bug, the command is given up.*/g;

/** A Redis server with the module, on a free port. */
export class Server {
  private constructor(
    readonly port: number,
    private readonly folder: string,
    private readonly process: ChildProcess,
    private readonly closed: Promise<void>,
  ) {}

  static async start(...settings: string[]): Promise<Server> {
    const port = await freePort();
    const folder = await mkdtemp(`${tmpdir()}/redis-lock-client-`);
    const own = ["--port", `${port}`, "--bind", "127.0.0.1", "--dir", folder, "--save", ""];
    const words = [...own, "--loadmodule", MODULE, ...settings];
    const process = spawn(SERVER, words);
    let log = "";
    const closed = once(process, "close").then(() => {
      for (const fault of log.match(FAULT) ?? []) console.error(fault);
    });
    await new Promise<void>((resolve, reject) => {
      process.once("exit", () => reject(new Error(`the server ended:\n${log}`)));
      process.stdout.on("data", (text) => {
        log += text;
        if (log.includes("Ready to accept connections")) resolve();
      });
    });
    return new Server(port, folder, process, closed);
  }

  static startClusterNode(): Promise<Server> {
    const banner = execFileSync(SERVER, ["--version"], { encoding: "utf8" });
    const [, major = 0, minor = 0] = /^Redis server v=(\d+)\.(\d+)/.exec(banner)?.map(Number) ?? [];
    // Redis 8.12 starts no node whose cluster bus lacks TLS, unless it is told to.
    const isStrict = major > 8 || (major === 8 && minor >= 12);
    const waiver = isStrict ? ["--cluster-bus-port-protected-mode", "no"] : [];
    return Server.start("--cluster-enabled", "yes", ...waiver);
  }

  async stop(): Promise<void> {
    this.process.kill("SIGKILL");
    await this.closed;
    await rm(this.folder, { recursive: true });
  }
}

const FIRST_PORT = 12_000;
const PORTS = 10_000;
/** A cluster node also listens on its port plus this offset. */
const BUS_OFFSET = 10_000;
/** Starts at a random port, so that concurrent test programs rarely try the same ones. */
let nextPort = randomInt(PORTS);

/**
 * Takes ports in turn from below the kernel's own range. A port from that range could be given out
 * again before a server binds it.
 */
async function freePort(): Promise<number> {
  for (let tried = 0; tried < PORTS; tried++) {
    const port = FIRST_PORT + (nextPort++ % PORTS);
    if ((await isFree(port)) && (await isFree(port + BUS_OFFSET))) return port;
  }
  throw new Error("no port is free");
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const probe = createServer().once("error", () => resolve(false));
    probe.listen(port, "127.0.0.1", () => probe.close(() => resolve(true)));
  });
}
