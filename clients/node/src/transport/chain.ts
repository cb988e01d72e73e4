/** An item's place in a `Chain`. */
export interface Link {
  readonly chain: Chain<Linked>;
  readonly item: Linked;
  previous: Link | undefined;
  next: Link | undefined;
}

/** An item that can be in one `Chain` at a time. Only the chain uses `link`. */
export interface Linked {
  link?: Link | undefined;
}

/**
 * An ordered set for items that come and go with every lock. V8 keeps replacing the table of such
 * a `Set`, and the old tables keep finished locks alive until the next full garbage collection.
 */
export class Chain<T extends Linked> {
  #last: Link | undefined;

  get isEmpty(): boolean {
    return this.#last === undefined;
  }

  add(item: T): void {
    if (item.link?.chain === this) return;
    const link: Link = { chain: this, item, previous: this.#last, next: undefined };
    if (this.#last) this.#last.next = link;
    this.#last = link;
    item.link = link;
  }

  delete(item: T): void {
    const { link } = item;
    if (link?.chain !== this) return;
    const { previous, next } = link;
    if (previous) previous.next = next;
    if (next) next.previous = previous;
    else this.#last = previous;
    // A removed link that has reached the old heap would otherwise keep its neighbours alive.
    link.previous = undefined;
    link.next = undefined;
    item.link = undefined;
  }

  /** Returns a copy of the items, oldest first. */
  items(): T[] {
    const items: T[] = [];
    for (let link = this.#last; link; link = link.previous) items.push(link.item as T);
    return items.reverse();
  }
}
