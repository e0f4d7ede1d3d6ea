// What would be lost with the page: what was typed into a dialog, a secret that is shown once, or an upload under way.

export interface Hold {
  /** onblocked is called in place of Back or Forward. Without it, only a reload or a closed tab asks. */
  onblocked?: () => void;
  /** Queries that began before freezes keep their data, so that the row with a dialog cannot vanish under it. */
  freezes?: number;
}

const holds = new Set<Hold>();

/** hold protects the page until its result is called. */
export function hold(what: Hold = {}): () => void {
  holds.add(what);
  return () => holds.delete(what);
}

/** blocksLeaving tells those who hold the present view, and reports whether there are any. */
export function blocksLeaving(): boolean {
  const holders = [...holds].filter(({ onblocked }) => onblocked);
  holders.forEach(({ onblocked }) => onblocked?.());
  return holders.length > 0;
}

export function isFrozen(began: number): boolean {
  return [...holds].some(({ freezes = 0 }) => began < freezes);
}

addEventListener('beforeunload', (event) => {
  if (holds.size > 0) {
    event.preventDefault();
  }
});
