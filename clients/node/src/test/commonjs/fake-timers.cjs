// The cases that Jest and Vitest both run. Each loads the package in its own way.

module.exports = ({ test, expect, beforeEach, afterEach, timers, locks, MemoryServer }) => {
  const { acquire, acquireAll, tryAcquire } = locks;
  const codeOf = (promise) => promise.catch(({ code }) => code);
  let server;

  beforeEach(() => {
    server = new MemoryServer();
    timers.useFakeTimers();
  });

  afterEach(() => {
    timers.useRealTimers();
  });

  test("a lock is tried, handed over and released while time stands still", async () => {
    const first = await acquire(server, "k");
    const waiting = acquireAll(server, ["k", "a"]);
    while ((await locks.inspect(server, "k")).waiters === 0);
    expect(await tryAcquire(server, "k")).toBeNull();
    expect(await first.release()).toBe(true);
    const second = await waiting;
    expect(second.tokens.get("k")).toBeGreaterThan(first.token);
    server.revoke("k");
    expect(second.signal.aborted).toBe(true);
    expect(await second.release()).toBe(false);
    expect(server.heldKeys()).toEqual([]);
  });

  test("a test that has released its locks leaves no timer", async () => {
    const first = await acquire(server, "k");
    const waiting = acquireAll(server, ["k", "a"]);
    await timers.advanceTimersByTimeAsync(1000);
    await first.release();
    await (await waiting).release();
    server.occupy("k");
    const busy = codeOf(acquire(server, "k", { wait: 1000 }));
    await timers.advanceTimersByTimeAsync(1000);
    expect(await busy).toBe("busy");
    expect(timers.getTimerCount()).toBe(0);
  });

  test("a wait ends when the time has been advanced by that much", async () => {
    server.occupy("k");
    let code;
    const result = codeOf(acquire(server, "k", { wait: 60_000 })).then((c) => (code = c));
    await timers.advanceTimersByTimeAsync(59_999);
    expect(code).toBeUndefined();
    await timers.advanceTimersByTimeAsync(1);
    expect(await result).toBe("busy");
  });

  test("a fixed lease goes to the next in line when it expires", async () => {
    const fixed = await acquire(server, "k", { ttl: 5000, renew: false });
    const waiting = acquire(server, "k");
    await timers.advanceTimersByTimeAsync(4990);
    expect(fixed.held).toBe(true);
    await timers.advanceTimersByTimeAsync(10);
    expect((await waiting).held).toBe(true);
    expect(fixed.held).toBe(false);
  });

  test("a lease is renewed, until the server is unreachable", async () => {
    const lock = await acquire(server, "k");
    await timers.advanceTimersByTimeAsync(600_000);
    expect(lock.held).toBe(true);
    server.setReachable(false);
    const refused = codeOf(acquire(server, "other", { wait: 1000 }));
    await timers.advanceTimersByTimeAsync(30_000);
    expect(lock.signal.reason.code).toBe("lost");
    expect(await refused).toBe("ECONNREFUSED");
    expect(server.heldKeys()).toEqual([]);
  });
};
