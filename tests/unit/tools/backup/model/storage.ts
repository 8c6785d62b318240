/**
 * The model's backup storage. It holds each shard in full or as an increment on an earlier backup. A chain must
 * reassemble to the state that was copied.
 */
import type { Rules } from './rules.js';
import type { State } from './state.js';

type Values = ReadonlyMap<string, number>;
type Taken = {
  readonly cut: number;
  readonly shards: readonly { readonly values: Values; readonly revision: number }[];
};

export class Place {
  private readonly taken: Taken[] = [];

  constructor(private readonly rules: Rules) {}

  /** Throws if the reassembled state differs from the copied one. */
  add(cut: number, copies: readonly State[], pick: (count: number) => number): void {
    const base = this.taken.length === 0 ? undefined : this.taken[pick(this.taken.length)];
    const shards = copies.map((copy, at) => {
      const known = base?.shards[at];
      const since = base === undefined || known === undefined ? undefined : this.since(copy, base.cut, known.revision);
      const values = known === undefined || since === undefined ? copy.values : this.changed(copy, known.values, since);
      return { values: expectSame(values, copy.values), revision: copy.revision };
    });
    this.taken.push({ cut, shards });
  }

  /** The revision since which the shard can report every change, or undefined if it cannot. */
  private since(copy: State, cut: number, revision: number): number | undefined {
    const since = this.rules.knowsTheCut ? copy.cuts.get(cut) : revision;
    if (since === undefined || (copy.removalsFrom > since && this.rules.looksAtDeletions)) return undefined;
    return since;
  }

  private changed(copy: State, before: Values, since: number): Values {
    const gone = [...copy.removals].filter(([revision]) => revision > since).map(([, key]) => key);
    const isTold = (key: string): boolean =>
      (copy.revisions.get(key) ?? 0) > since || (copy.settled.has(key) && this.rules.tellsSettledKeys);
    const changes = [...copy.values].filter(([key]) => isTold(key));
    const values = new Map(before);
    for (const key of gone) values.delete(key);
    for (const [key, value] of changes) values.set(key, value);
    if (!this.rules.valuesWin) for (const key of gone) values.delete(key);
    return values;
  }
}

function expectSame(found: Values, expected: Values): Values {
  const text = (values: Values): string => JSON.stringify([...values].sort());
  if (text(found) !== text(expected)) throw new Error(`changes lead to ${text(found)}, and it is ${text(expected)}`);
  return found;
}
