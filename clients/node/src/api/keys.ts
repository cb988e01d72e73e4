/** Sorts keys by their UTF-8, as the packages of all languages do. `sort()` compares UTF-16. */
export function inByteOrder(keys: readonly string[]): string[] {
  const sorted = keys.map((key) => Buffer.from(key)).sort(Buffer.compare);
  return sorted.map((bytes) => bytes.toString());
}

/** Checks the keys of one lock, and gives each of them once, in the order of their acquisition. */
export function keysOf(keys: readonly string[]): string[] {
  if (!Array.isArray(keys) || [...keys].some((key) => typeof key !== "string")) {
    throw new TypeError("keys must be an array of strings");
  }
  if (keys.length === 0) throw new RangeError("keys must name at least one key");
  return [...new Set(inByteOrder(keys))];
}
