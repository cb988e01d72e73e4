/**
 * Sorts keys by their UTF-8 bytes, as the packages for other languages do. A plain `sort()` would
 * compare UTF-16 code units, which gives a different order.
 */
export function inByteOrder(keys: readonly string[]): string[] {
  const sorted = keys.map((key) => Buffer.from(key)).sort(Buffer.compare);
  return sorted.map((bytes) => bytes.toString());
}

/** Validates the keys of `acquireAll`, and returns them sorted and without duplicates. */
export function keysOf(keys: readonly string[]): string[] {
  if (!Array.isArray(keys) || [...keys].some((key) => typeof key !== "string")) {
    throw new TypeError("keys must be an array of strings");
  }
  if (keys.length === 0) throw new RangeError("keys must name at least one key");
  return [...new Set(inByteOrder(keys))];
}
