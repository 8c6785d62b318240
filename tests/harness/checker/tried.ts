/**
 * The configurations that a search has tried. A configuration is a state, the remaining completed operations, and a bit
 * set of the unknown operations used so far. Every continuation is also possible from a configuration that used only a
 * subset of those unknown operations. Only the minimal sets are therefore kept, and their supersets are not tried.
 */
export class Tried {
  private readonly used = new Map<string, Uint16Array[]>();

  /** Records a configuration. Returns false if it need not be tried. */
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
