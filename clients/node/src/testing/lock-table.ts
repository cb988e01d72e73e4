// An in-memory model of the server's locks, following docs/reference/commands.md. Methods take the
// current time as an argument, in milliseconds.

const MAX_PLACES_OF_AN_OWNER = 100;

/** The arguments of one LOCK.ACQUIRE request. */
export interface Ask {
  readonly id: string;
  readonly owner: string;
  readonly ttl: number;
  /** The semaphore's size. Undefined for an exclusive lock, and Infinity for a read lock. */
  readonly limit?: number | undefined;
  /** How many permits of `limit` the request takes. Default: 1. */
  readonly permits?: number;
  /**
   * How long to keep the request in the queue. 0 withdraws it, and undefined means not to queue.
   */
  readonly keep?: number | undefined;
}

export interface Hold {
  readonly ask: Ask;
  readonly token: number;
  ends: number;
}

interface Place {
  readonly ask: Ask;
  ends: number;
}

export interface LockState {
  holds: Hold[];
  queue: Place[];
}

export class LockTable {
  readonly #locks = new Map<string, LockState>();
  /**
   * The ids of withdrawn requests. They are kept because a withdrawal can arrive before its
   * request.
   */
  readonly #withdrawn = new Set<string>();
  #lastToken = 0;

  /** `onGrant` is called with the id of each queued request that is granted. */
  constructor(private readonly onGrant: (id: string) => void) {}

  /**
   * Runs LOCK.ACQUIRE. Returns the token, 0 if the request is queued, or null if the lock is busy.
   * An error reply is thrown.
   */
  acquire(key: string, ask: Ask, now: number): number | null {
    const lock = this.settle(key, now);
    const granted = lock.holds.find((hold) => hold.ask.id === ask.id);
    if (granted) {
      granted.ends = now + ask.ttl;
      return granted.token;
    }
    if (this.#withdrawn.has(ask.id)) {
      throw new Error("ENDED this request is over: it gave up its place");
    }
    if (lock.queue.length === 0 && hasRoom(lock, ask)) {
      this.#locks.set(key, lock);
      return this.#grant(lock, ask, now + ask.ttl);
    }
    if (ask.keep === undefined) return null;
    if (ask.keep === 0) this.#withdrawn.add(ask.id);
    const place = lock.queue.find((each) => each.ask.id === ask.id);
    if (place) {
      place.ends = now + ask.keep;
      this.settle(key, now);
    } else if (ask.keep > 0) {
      this.#checkWait(key, ask, now);
      lock.queue.push({ ask, ends: now + ask.keep });
    }
    return ask.keep > 0 ? 0 : null;
  }

  /**
   * Makes a lease end `ttl` ms from now, so a `ttl` of 0 releases it. Returns 1 on success, 0 if
   * only others hold the lock, and -1 if it is free.
   */
  setLease(key: string, owner: string, token: number, ttl: number, now: number): number {
    const { holds } = this.settle(key, now);
    const hold = holds.find((each) => each.ask.owner === owner && each.token === token);
    if (!hold) return holds.length > 0 ? 0 : -1;
    hold.ends = now + ttl;
    this.settle(key, now);
    return 1;
  }

  heldKeys(now: number): string[] {
    return [...this.#locks.keys()].filter((key) => this.settle(key, now).holds.length > 0);
  }

  /** Drops the leases and places that have expired, and grants the lock to those next in line. */
  settle(key: string, now: number): LockState {
    const lock = this.#locks.get(key) ?? { holds: [], queue: [] };
    lock.holds = lock.holds.filter(({ ends }) => ends > now);
    lock.queue = lock.queue.filter(({ ends }) => ends > now);
    for (let next = lock.queue[0]; next && hasRoom(lock, next.ask); next = lock.queue[0]) {
      lock.queue.shift();
      // The grant lasts as long as the queue entry would have. The full lease starts when the
      // waiter asks again.
      this.#grant(lock, next.ask, next.ends);
      this.onGrant(next.ask.id);
    }
    if (lock.holds.length === 0) this.#locks.delete(key);
    return lock;
  }

  #grant(lock: LockState, ask: Ask, ends: number): number {
    lock.holds.push({ ask, token: ++this.#lastToken, ends });
    return this.#lastToken;
  }

  #checkWait(key: string, ask: Ask, now: number): void {
    const cycle = this.#cycle(key, ask, ask.owner, now, new Set());
    if (cycle) throw new Error(`DEADLOCK ${cycle.join(", ")}`);
    const places = this.settle(key, now).queue.filter((place) => place.ask.owner === ask.owner);
    if (places.length >= MAX_PLACES_OF_AN_OWNER) {
      throw new Error("QUEUEFULL too many requests of this owner wait for this lock");
    }
  }

  /**
   * Searches for a deadlock. Returns the chain of waits from `ask` back to the owner `start`, or
   * null.
   */
  #cycle(key: string, ask: Ask, start: string, now: number, seen: Set<string>): string[] | null {
    const lock = this.settle(key, now);
    const needsAll = waitsForAllHolders(lock, ask);
    for (const hold of lock.holds) {
      const { owner } = hold.ask;
      if (!needsAll && owner !== ask.owner) continue;
      const wait = `${ask.owner} waits for ${key} held by ${owner}`;
      if (owner === start) return [wait];
      if (seen.has(owner)) continue;
      seen.add(owner);
      for (const [nextKey, next] of this.#waitsOf(owner, now)) {
        const rest = this.#cycle(nextKey, next, start, now, seen);
        if (rest) return [wait, ...rest];
      }
    }
    return null;
  }

  *#waitsOf(owner: string, now: number): Iterable<[key: string, ask: Ask]> {
    for (const key of [...this.#locks.keys()]) {
      for (const { ask } of this.settle(key, now).queue) if (ask.owner === owner) yield [key, ask];
    }
  }
}

function hasRoom({ holds }: LockState, { owner, limit, permits = 1 }: Ask): boolean {
  if (limit === undefined) return holds.length === 0;
  const areShares = holds.every(({ ask }) => ask.limit !== undefined && ask.owner !== owner);
  const taken = holds.reduce((sum, { ask }) => sum + (ask.permits ?? 1), 0);
  return areShares && taken + permits <= limit;
}

/**
 * Whether every current holder must leave before `ask` can be granted. That is so if `ask`, a
 * holder or a request ahead of it is exclusive.
 */
function waitsForAllHolders({ holds, queue }: LockState, ask: Ask): boolean {
  const position = queue.findIndex((place) => place.ask === ask);
  const ahead = position < 0 ? queue : queue.slice(0, position);
  return [...holds, ...ahead, { ask }].some((each) => each.ask.limit === undefined);
}
