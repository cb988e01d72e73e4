// The client to which a MemoryServer leaves all but the locks.

/** An object that is `data`, and also has the controls of `server`. */
export function inFrontOf<Server extends object>(data: object, server: Server): Server {
  return new Proxy(data, {
    get(_, name) {
      const owner = name in data ? data : server;
      const value = Reflect.get(owner, name);
      if (typeof value !== "function" || name === "constructor") return value;
      // Private fields need the object itself, and `bind` would drop the properties of a spy.
      return new Proxy(value, { apply: (method, _, words) => Reflect.apply(method, owner, words) });
    },
  }) as Server;
}

/** ioredis-mock has only a method for each command, and those of node-redis take other arguments. */
export function runOn(data: object, command: readonly (string | Buffer)[]): unknown {
  const client = Object(data);
  if ("isOpen" in client) return client.sendCommand(command);
  const [name, ...words] = command;
  const method = client[`${name}`.toLowerCase()];
  if (typeof method === "function") return method.apply(client, words);
  throw new Error(`ERR the data client of the MemoryServer has no command ${name}`);
}
