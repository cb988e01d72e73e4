// Connects a MemoryServer to its data client, which runs all commands other than the lock commands.

/** Returns a proxy that has the members of `data`, and falls back to those of `server`. */
export function inFrontOf<Server extends object>(data: object, server: Server): Server {
  return new Proxy(data, {
    get(_, name) {
      const owner = name in data ? data : server;
      const value = Reflect.get(owner, name);
      if (typeof value !== "function" || name === "constructor") return value;
      // Call each method on its real owner, since private fields do not work through a proxy. Wrap
      // it in a proxy, because `bind` would drop the properties of a test's spy.
      return new Proxy(value, { apply: (method, _, words) => Reflect.apply(method, owner, words) });
    },
  }) as Server;
}

/**
 * Runs a raw command on the data client. node-redis gets it through `sendCommand`, since its
 * command methods take other arguments. ioredis-mock has no such call, so the command's own method
 * is used.
 */
export function runOn(data: object, command: readonly (string | Buffer)[]): unknown {
  const client = Object(data);
  if ("isOpen" in client) return client.sendCommand(command);
  const [name, ...words] = command;
  const method = client[`${name}`.toLowerCase()];
  if (typeof method === "function") return method.apply(client, words);
  throw new Error(`ERR the data client of the MemoryServer has no command ${name}`);
}
