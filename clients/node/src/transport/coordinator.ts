import { type Adapter, type Connection, PRIMARY } from "../adapters/adapter.js";
import { stateOf } from "../protocol/info.js";
import { type Command, codeOf, isFull, type Reply } from "../protocol/protocol.js";
import type { Clock } from "./clock.js";

const CONNECTION_IDLE = 10_000;
/** A probe is dropped if it has waited this long behind the probes for other keys. */
const PROBE_EXPIRY = 5000;

/**
 * The connections to one coordinator, a server that forwards requests to the quorum's nodes. Its
 * commands block their connection and must not be resent by the Redis client. So each request gets
 * exclusive use of a connection that the package has opened.
 */
export class Coordinator {
  /** The number of requests in flight, not counting probes. `QuorumSession` limits it. */
  inFlight = 0;
  /**
   * The idle connections, each with the time of its last reply. The newest is reused first, so that
   * surplus ones stay idle and get closed.
   */
  readonly #idle: { readonly connection: Connection; readonly since: number }[] = [];
  /**
   * Connections that carry background releases. `closeIdle(0)` closes them too, because a
   * connecting socket would keep the process from exiting.
   */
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

  /**
   * Sends a command once, within the attempt timeout. After the application has closed its client,
   * only withdrawals still use the package's connections. Other commands go to the closed client,
   * and get its error.
   */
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

  /**
   * Sends a probe after all earlier ones, so that probes need only one connection although each
   * waits for the slowest node. Resolves to undefined if the probe waited too long to be sent.
   */
  probe(command: Command): Promise<Reply | undefined> {
    const expires = this.clock.now() + PROBE_EXPIRY;
    const known = this.#unansweredProbe;
    const probe = this.#lastProbe.then(async () => {
      // If a probe ahead of this one got no answer, reuse its failure instead of timing out again.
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
        // The idle connections are probably dead too, so close them. Keep them if the server is
        // merely full, since it accepts no new ones.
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
