import type { Clock, Timer } from "./clock.js";

interface Scheduled {
  onDue(): void;
}

/** Wakes leases for their next renewal or their end. Leases that are due together share a timer. */
export class Scheduler {
  readonly #groups = new Map<number, { leases: Set<Scheduled>; timer: Timer }>();

  constructor(private readonly clock: Clock) {}

  add(lease: Scheduled, due: number): void {
    let group = this.#groups.get(due);
    if (!group) {
      const timer = this.clock.timeout(due, () => this.#wake(due));
      group = { leases: new Set(), timer };
      this.#groups.set(due, group);
    }
    group.leases.add(lease);
  }

  remove(lease: Scheduled, due: number): void {
    const group = this.#groups.get(due);
    if (!group?.leases.has(lease)) return;
    // Drop the whole group with its last lease, because emptying a Set makes V8 allocate a new
    // table.
    if (group.leases.size > 1) {
      group.leases.delete(lease);
      return;
    }
    group.timer.cancel();
    this.#groups.delete(due);
  }

  protected all(): Scheduled[] {
    return [...this.#groups.values()].flatMap(({ leases }) => [...leases]);
  }

  #wake(due: number): void {
    const leases = this.#groups.get(due)?.leases ?? [];
    this.#groups.delete(due);
    for (const lease of leases) lease.onDue();
  }
}
