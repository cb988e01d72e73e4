/**
 * Returns a key's cluster slot: the CRC-16/XMODEM of its hash tag, or of the whole key without one.
 */
export function slotOf(key: string): number {
  const tag = /^[^{]*\{([^}]+)\}/.exec(key)?.[1] ?? key;
  let crc = 0;
  for (const byte of Buffer.from(tag)) {
    crc ^= byte << 8;
    for (let bit = 0; bit < 8; bit++) crc = ((crc << 1) ^ (crc & 0x8000 ? 0x1021 : 0)) & 0xffff;
  }
  return crc % 16384;
}

export interface Address {
  readonly host: string;
  readonly port: number;
}

/**
 * Translates the addresses that a cluster announces. It is `natMap` in ioredis, and
 * `nodeAddressMap` in node-redis.
 */
export type AddressMap = Record<string, Address> | ((server: string) => Address | undefined);

export function addressOf(server: string, map?: AddressMap): Address {
  const mapped = typeof map === "function" ? map(server) : map?.[server];
  const colon = server.lastIndexOf(":");
  return mapped ?? { host: server.slice(0, colon), port: Number(server.slice(colon + 1)) };
}

export function pickRandom<T>(choices: readonly T[]): T | undefined {
  return choices[Math.floor(Math.random() * choices.length)];
}
