import assert from "node:assert/strict";
import { test } from "node:test";
import { Chain, type Linked } from "../transport/chain.js";

interface Item extends Linked {
  readonly name: number;
}

test("a chain has the items of a Set, in its order, after any five additions and deletions", () => {
  const [ITEMS, STEPS] = [3, 5];
  const choices = 2 * ITEMS;
  for (let history = 0; history < choices ** STEPS; history++) {
    const items: Item[] = Array.from({ length: ITEMS }, (_, name) => ({ name }));
    const [chain, set] = [new Chain<Item>(), new Set<Item>()];
    for (let step = 0; step < STEPS; step++) {
      const choice = Math.floor(history / choices ** step) % choices;
      const item = items[choice % ITEMS] as Item;
      const method = choice < ITEMS ? "add" : "delete";
      chain[method](item);
      set[method](item);
    }
    const namesOf = (found: Item[]) => found.map(({ name }) => name);
    assert.deepEqual(namesOf(chain.items()), namesOf([...set]));
    assert.equal(chain.isEmpty, set.size === 0);
  }
});
