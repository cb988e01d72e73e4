import type { Client } from "../adapters/clients.js";
import { isCluster } from "../adapters/internals.js";

/**
 * Takes the place of a client, for locks over a majority of independent servers (Redlock).
 *
 * Each client leads to a server with the module `libredis_quorum.so`. One is used at a time.
 * Make one `Quorum` for the whole process: its locks share connections.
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
