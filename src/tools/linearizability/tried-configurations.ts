/**
 * The configurations that a search has tried. A configuration is a state, the remaining completed operations, and a bit
 * set of the unknown operations used so far. Every continuation is also possible from a configuration that used only a
 * subset of those unknown operations. Only the minimal sets are therefore kept, and their supersets are not tried.
 */
export class TriedConfigurations {
  private readonly usedSetsByKey = new Map<string, Uint16Array[]>();

  /** Records a configuration. Returns false if it need not be tried. */
  add(configurationKey: string, usedBits: Uint16Array): boolean {
    const usedSets = this.usedSetsByKey.get(configurationKey);
    if (usedSets === undefined) {
      this.usedSetsByKey.set(configurationKey, [usedBits.slice()]);
      return true;
    }
    if (usedSets.some((subset) => isSubset(subset, usedBits))) return false;
    let keptCount = 0;
    for (const usedSet of usedSets) if (!isSubset(usedBits, usedSet)) usedSets[keptCount++] = usedSet;
    usedSets.length = keptCount;
    usedSets.push(usedBits.slice());
    return true;
  }
}

function isSubset(subset: Uint16Array, superset: Uint16Array): boolean {
  for (let index = 0; index < subset.length; index++)
    if (((subset[index] as number) & ~(superset[index] as number)) !== 0) return false;
  return true;
}
