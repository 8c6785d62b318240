/**
 * Records the writes of a model run, and what each had seen. The final state is judged by this record, independently of
 * the rules under test.
 *
 * A write is *certain* once it was on some disk. An uncertain write may or may not be there at the end.
 */

import type { CrdtObject } from '../../../../../src/node/leaderless/crdt/crdt-object.js';
import { type CrdtEntry, EntryKind } from '../../../../../src/node/leaderless/crdt/entry.js';
import type { ModelKey } from './writes.js';

type Register = { readonly timeUs: number; readonly isDeleted: boolean };

export type Write = {
  readonly actor: number;
  readonly number: number;
  readonly key: ModelKey;
  readonly field: string;
  /** The amount of an increment. It is a power of two, so that a total shows which increments it includes. */
  readonly amount: number;
  readonly hasEntry: boolean;
  /** Whether the write has expired by the end of the run. */
  readonly expires: boolean;
  readonly replaces: ReadonlySet<Write>;
  /** Writes that may be replaced, because the coordinating node did not know all that the writer had seen. */
  readonly mayReplace: ReadonlySet<Write>;
  /** The registers that the write set or deleted, by field. */
  readonly registers: ReadonlyMap<string, Register>;
  isCertain: boolean;
  /** Whether the writes that it replaced are certain to be gone. A damaged disk may have had the only record of it. */
  isEffective: boolean;
  /** The nodes that have the write and all its effects on disk. */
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

  /** Records that a dot, which is not a write itself, carries these writes from another site. */
  noteCarried(actor: number, number: number, writes: readonly Write[]): void {
    this.carried.set(`${actor} ${number}`, writes);
  }

  carriedBy(actor: number, number: number): readonly Write[] {
    const write = this.find(actor, number);
    return write === undefined ? (this.carried.get(`${actor} ${number}`) ?? []) : [write];
  }

  /** The writes that an entry shows. */
  shownBy({ actor, number, kind, field, edge }: CrdtEntry, key: ModelKey): readonly Write[] {
    const all = this.byActor.get(actor) ?? [];
    return kind === EntryKind.Count
      ? all.filter(
          (one) =>
            one.key === key && one.amount > 0 && one.field === field && one.number <= number && one.number >= edge,
        )
      : all.filter((one) => one.number === number);
  }

  /** Judges the final state of a key. Returns a description of a violation, or undefined. */
  judge(key: ModelKey, { entries }: CrdtObject, total: (field: string) => number): string | undefined {
    const there = new Set(
      entries.filter(({ isDeleted }) => !isDeleted).map(({ actor, number }) => this.find(actor, number)),
    );
    const writes = this.all.filter((write) => write.key === key);
    for (const write of writes) {
      const isPresent = write.amount > 0 ? (total(write.field) / write.amount) % 2 >= 1 : there.has(write);
      if (isPresent && !this.mayBeThere(write, writes)) return `back: ${describe(write)}`;
      if (!isPresent && this.mustBeThere(write, writes)) return `lost: ${describe(write)}`;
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

/** Compares two writes to the same register. */
function isNewer(other: Write, write: Write): boolean {
  for (const [field, { timeUs, isDeleted }] of write.registers) {
    const register = other.registers.get(field);
    if (register === undefined || isDeleted || other === write) continue;
    const order = register.timeUs - timeUs || other.actor - write.actor || other.number - write.number;
    if (order > 0) return true;
  }
  return false;
}

const describe = ({ actor, number, key, field, amount }: Write): string =>
  `${key.name}${field === '' ? '' : `.${field}`} (${actor}, ${number})${amount > 0 ? ` +${amount}` : ''}`;
