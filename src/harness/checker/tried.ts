/**
 * Configurations that a search has tried: a state with the completed operations that remain, and the unknown operations used so far, as bits.
 * Whatever can follow can also follow where fewer of these were used. So only those with the fewest are kept, and others are not tried.
 */
export class Tried {
  private readonly used = new Map<string, Uint16Array[]>();

  /** False when there is no need to try this one. */
  add(place: string, used: Uint16Array): boolean {
    const known = this.used.get(place);
    if (known === undefined) {
      this.used.set(place, [used.slice()]);
      return true;
    }
    if (known.some((fewer) => isWithin(fewer, used))) return false;
    let kept = 0;
    for (const other of known) if (!isWithin(used, other)) known[kept++] = other;
    known.length = kept;
    known.push(used.slice());
    return true;
  }
}

function isWithin(fewer: Uint16Array, more: Uint16Array): boolean {
  for (let at = 0; at < fewer.length; at++) if (((fewer[at] as number) & ~(more[at] as number)) !== 0) return false;
  return true;
}
