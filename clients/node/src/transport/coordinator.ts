import { type Adapter, type Connection, PRIMARY } from "../adapters/adapter.js";
import { stateOf } from "../protocol/info.js";
import { type Command, codeOf, isFull, type Reply } from "../protocol/protocol.js";
import type { Clock } from "./clock.js";

const CONNECTION_IDLE = 10_000;
/** How long a probe may wait behind those of other keys. */
const PROBE_EXPIRY = 5000;

/**
 * One server that asks the nodes. Its commands block their connection and must not be sent again,
 * so each request has a connection of the package's own to itself.
 */
export class Coordinator {
  /** How many requests have a connection, apart from probes. The session bounds them. */
  inFlight = 0;
  /** Each with the time of its last reply. The newest is used first, so that the others expire. */
  readonly #idle: { readonly connection: Connection; readonly since: number }[] = [];
  /** In use, but closed with the idle ones: while they connect, the process cannot exit. */
  readonly #expendable = new Set<Connection>();
  readonly #broken = new WeakSet<Connection>();
  #lastProbe: Promise<unknown> = Promise.resolve();
  #unansweredProbe: Reply | undefined;

  constructor(
    readonly adapter: Adapter,
    private readonly clock: Clock,
    private readonly startSweeping: () => void,
  ) {}

  get hasConnections(): boolean {
    return this.#idle.length > 0 || this.#expendable.size > 0;
  }

  /** Makes one attempt, within the attempt timeout. Only a withdrawal outlives the client. */
  async send(command: Command, isWithdrawal = false, isExpendable = false): Promise<Reply> {
    const sent = this.clock.now();
    try {
      const isRefused = this.adapter.isClosed() && !isWithdrawal;
      const value = await (isRefused
        ? this.adapter.send(command)
        : this.#exchange(command, isExpendable));
      if (command[0] !== "LOCK.QINFO" || stateOf(value) !== "unknown") return { sent, value };
      return { sent, error: new Error("NOQUORUM too few nodes answered") };
    } catch (error) {
      return { sent, error };
    }
  }

  /** Probes go one at a time, since each waits for the slowest node. Undefined: it was dropped. */
  probe(command: Command): Promise<Reply | undefined> {
    const expires = this.clock.now() + PROBE_EXPIRY;
    const known = this.#unansweredProbe;
    const probe = this.#lastProbe.then(async () => {
      // Those that waited need not find out one by one that the coordinator is gone.
      if (this.#unansweredProbe !== known) return this.#unansweredProbe;
      if (this.clock.now() >= expires) return undefined;
      const reply = await this.send(command);
      if (reply.error && !codeOf(reply.error)) this.#unansweredProbe = reply;
      return reply;
    });
    this.#lastProbe = probe;
    return probe;
  }

  closeIdle(unusedFor = CONNECTION_IDLE): void {
    const usedBy = this.clock.now() - unusedFor;
    while (this.#idle[0] && this.#idle[0].since <= usedBy) this.#idle.shift()?.connection.close();
    if (unusedFor > 0) return;
    for (const connection of this.#expendable) {
      this.#broken.add(connection);
      connection.close();
    }
    this.#expendable.clear();
  }

  async #exchange(command: Command, isExpendable: boolean): Promise<unknown> {
    const connection = this.#take();
    if (isExpendable) {
      this.#expendable.add(connection);
      this.startSweeping();
    }
    try {
      const value = await this.clock.attempt(connection.send(command));
      this.#keep(connection);
      return value;
    } catch (error) {
      if (codeOf(error) && !isFull(error)) {
        this.#keep(connection);
      } else {
        connection.close();
        // The others are probably dead too. Those to a full server are the only ones that work.
        if (!isFull(error)) this.closeIdle(0);
      }
      throw error;
    } finally {
      this.#expendable.delete(connection);
    }
  }

  #take(): Connection {
    for (let idle = this.#idle.pop(); idle; idle = this.#idle.pop()) {
      if (!this.#broken.has(idle.connection)) return idle.connection;
      idle.connection.close();
    }
    const connection = this.adapter.open(PRIMARY);
    void connection.broken.then(() => this.#broken.add(connection));
    return connection;
  }

  #keep(connection: Connection): void {
    this.#idle.push({ connection, since: this.clock.now() });
    this.startSweeping();
  }
}
