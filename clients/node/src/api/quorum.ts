import type { Client } from "../adapters/clients.js";
import { isCluster } from "../adapters/internals.js";

/**
 * Locks on a majority of independent servers (Redlock). Pass a `Quorum` in place of a client.
 *
 * Each client must connect to a coordinator, which is a server with the module
 * `libredis_quorum.so`. The package uses one coordinator at a time, and moves to the next if it
 * fails. Create one `Quorum` for the whole process, so that its locks share connections.
 */
export class Quorum {
  readonly coordinators: readonly Client[];

  constructor(coordinators: readonly Client[]) {
    if (!Array.isArray(coordinators) || coordinators.length === 0) {
      throw new TypeError("a quorum needs an array of clients, one for each coordinator");
    }
    if (coordinators.some(isCluster)) {
      throw new TypeError("each coordinator of a quorum must be a client of a single server");
    }
    this.coordinators = [...coordinators];
  }
}
