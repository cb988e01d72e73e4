// node-redis' multi-database client (`createMultiDbClient` and its siblings, since 6.4) wraps one
// client per database, and switches between them. This file uses only its public API.

import { messageOf } from "../protocol/errors.js";

interface Pool<Member> {
  connect(): Promise<unknown>;
  destroy(): unknown;
  execute(task: (member: Member) => Member): Promise<Member>;
  on(event: "error", listener: (error: unknown) => void): unknown;
}

interface Wrapper<Member> {
  /** Returns a rejected promise instead of a pool while all databases are down. */
  createPool(): Pool<Member> | Promise<never>;
  duplicate(): { readonly controller?: { getDatabases(): unknown[] } };
  on(event: string, listener: () => void): unknown;
}

/** The wrapper defines a forwarding getter on itself, whereas plain clients inherit `isOpen`. */
export function isMultiDatabase(client: object): boolean {
  const forwards = Object.getOwnPropertyDescriptor(client, "isOpen")?.get !== undefined;
  return forwards && typeof Object.getPrototypeOf(client)?.duplicate === "function";
}

/** Refuses a multi-database client with several databases, and adapts one with a single database. */
export class MultiDatabase<Member> {
  readonly #client: Wrapper<Member>;
  #isChecked = false;
  #member: Promise<Member> | undefined;
  #pool: Pool<Member> | undefined;

  constructor(client: object) {
    this.#client = client as Wrapper<Member>;
    // No event announces an added database, and counting is too slow to do for every lock.
    // So count again after each switch.
    const forget = () => {
      this.#isChecked = false;
      this.#member = undefined;
    };
    this.#client.on("failover", forget);
    this.#client.on("fallback", forget);
    this.#client.on("end", () => this.#pool?.destroy());
  }

  /** Throws a `TypeError` unless the client has exactly one database. */
  check(): void {
    if (this.#isChecked) return;
    const count = this.#count();
    if (count > 1) throw refusal(`this one has ${count}`);
    this.#isChecked = true;
  }

  /**
   * Resolves to a plain client with the database's settings, from which the package can duplicate
   * its own connections. A duplicate of the wrapper would run health checks on them.
   */
  member(): Promise<Member> {
    this.#member ??= this.#borrowMember().catch((error) => {
      this.#member = undefined;
      throw error;
    });
    return this.#member;
  }

  /** Only a controller lists the databases. `duplicate()` returns one, and opens no connection. */
  #count(): number {
    try {
      return this.#client.duplicate().controller?.getDatabases().length ?? 1;
    } catch (error) {
      throw refusal(`those of this one cannot be counted: ${messageOf(error)}`);
    }
  }

  async #borrowMember(): Promise<Member> {
    const pool = await this.#client.createPool();
    this.#pool = pool;
    try {
      await new Promise((resolve, reject) => {
        pool.on("error", reject);
        pool.connect().then(resolve, reject);
      });
      return await pool.execute((member) => member);
    } finally {
      this.#pool = undefined;
      pool.destroy();
    }
  }
}

function refusal(detail: string): TypeError {
  return new TypeError(
    `a multi-database client can lock only with one database, and ${detail}. After a switch to ` +
      "another database, a lock could have two holders. Pass a client of one server, or a Quorum " +
      "with a plain client for each coordinator",
  );
}
