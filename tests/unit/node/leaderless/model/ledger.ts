/**
 * What was written in a run of the model, and what every write had seen. By that the end is judged, without the rules that are tested.
 *
 * A write is *certain* once some disk had it. What was not may be there at the end, or not.
 */

import type { CrdtObject } from '../../../../../src/node/leaderless/crdt/crdt-object.js';
import { type Entry, EntryKind } from '../../../../../src/node/leaderless/crdt/entry.js';
import type { ModelKey } from './writes.js';

export type Register = { readonly timeUs: number; readonly isDeleted: boolean };

export type Write = {
  readonly actor: number;
  readonly number: number;
  readonly key: ModelKey;
  readonly field: string;
  /** Of an increment: a power of two, so that a total says which ones are in it. */
  readonly amount: number;
  readonly hasEntry: boolean;
  /** It is over by the end. */
  readonly expires: boolean;
  readonly replaces: ReadonlySet<Write>;
  /** Where the node that took it did not know all that its writer had seen. */
  readonly mayReplace: ReadonlySet<Write>;
  /** That it wrote or deleted, by field. */
  readonly registers: ReadonlyMap<string, Register>;
  isCertain: boolean;
  /** What it replaced is gone for certain: a damaged disk may have had the only word of it. */
  isEffective: boolean;
  /** Nodes that have it on disk with all it did. */
  readonly holders: Set<number>;
};

export class Ledger {
  readonly all: Write[] = [];
  private readonly byActor = new Map<number, Write[]>();
  private readonly carried = new Map<string, readonly Write[]>();
  private increments = 0;

  nextAmount(): number {
    return 2 ** this.increments++;
  }

  add(write: Write): void {
    this.all.push(write);
    const known = this.byActor.get(write.actor);
    if (known === undefined) this.byActor.set(write.actor, [write]);
    else known.push(write);
  }

  find(actor: number, number: number): Write | undefined {
    return this.byActor.get(actor)?.find((write) => write.number === number);
  }

  /** An event that is no write brings these from another site. */
  noteCarried(actor: number, number: number, writes: readonly Write[]): void {
    this.carried.set(`${actor} ${number}`, writes);
  }

  carriedBy(actor: number, number: number): readonly Write[] {
    const write = this.find(actor, number);
    return write === undefined ? (this.carried.get(`${actor} ${number}`) ?? []) : [write];
  }

  /** The writes that an entry shows. */
  shownBy({ actor, number, kind, field, edge }: Entry, key: ModelKey): readonly Write[] {
    const all = this.byActor.get(actor) ?? [];
    return kind === EntryKind.Count
      ? all.filter(
          (one) =>
            one.key === key && one.amount > 0 && one.field === field && one.number <= number && one.number >= edge,
        )
      : all.filter((one) => one.number === number);
  }

  /** What is wrong with what a key holds at the end; undefined: nothing. */
  judge(key: ModelKey, { entries }: CrdtObject, total: (field: string) => number): string | undefined {
    const there = new Set(
      entries.filter(({ isDeleted }) => !isDeleted).map(({ actor, number }) => this.find(actor, number)),
    );
    const writes = this.all.filter((write) => write.key === key);
    for (const write of writes) {
      const isThere = write.amount > 0 ? (total(write.field) / write.amount) % 2 >= 1 : there.has(write);
      if (isThere && !this.mayBeThere(write, writes)) return `back: ${describe(write)}`;
      if (!isThere && this.mustBeThere(write, writes)) return `lost: ${describe(write)}`;
    }
    return undefined;
  }

  private mayBeThere(write: Write, writes: readonly Write[]): boolean {
    if (write.expires || writes.some((other) => other.isCertain && other.isEffective && other.replaces.has(write)))
      return false;
    return !writes.some((other) => other.isCertain && isNewer(other, write));
  }

  private mustBeThere(write: Write, writes: readonly Write[]): boolean {
    if (!write.isCertain || !write.hasEntry || write.expires) return false;
    return !writes.some((other) => other.replaces.has(write) || other.mayReplace.has(write) || isNewer(other, write));
  }
}

/** Of writes to the same register. */
function isNewer(other: Write, write: Write): boolean {
  for (const [field, { timeUs, isDeleted }] of write.registers) {
    const register = other.registers.get(field);
    if (register === undefined || isDeleted || other === write) continue;
    const order = register.timeUs - timeUs || other.actor - write.actor || other.number - write.number;
    if (order > 0) return true;
  }
  return false;
}

export const describe = ({ actor, number, key, field, amount }: Write): string =>
  `${key.name}${field === '' ? '' : `.${field}`} (${actor}, ${number})${amount > 0 ? ` +${amount}` : ''}`;
