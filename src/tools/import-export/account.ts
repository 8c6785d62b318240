/**
 * Row accounting for an import: how many rows had each outcome.
 *
 * Invariant: if the import ran to its end, read = stored + replaced + put aside + present + expired + left out.
 */
import { assert } from '../../base/index.js';
import { counted, formatCount } from '../../base/text/index.js';

export type Outcomes = {
  /** Rows whose value is the final value of a key: one row per key. */
  readonly stored: number;
  /** Rows superseded by a later row with the same key. */
  readonly replaced: number;
  readonly putAside: number;
  /** Rows skipped by `--if-absent` because the key already existed. */
  readonly present: number;
  /** Rows whose TTL had already passed. */
  readonly expired: number;
};

export type Balance = Outcomes & {
  readonly read: number;
  /** Rows that were excluded on purpose, by reason. */
  readonly leftOut: Readonly<Record<string, number>>;
  /** Rows that were read and not confirmed as stored when the import stopped. */
  readonly unfinished: number;
};

/**
 * Counts rows as they are read, separately from the importer, so that a row lost between the two breaks the invariant.
 */
export class Account {
  private read = 0;
  private readonly leftOut = new Map<string, number>();

  get isEmpty(): boolean {
    return this.read === 0;
  }

  countRead(rows: number): void {
    this.read += rows;
  }

  /** Records excluded rows. They must already have been counted as read. */
  leaveOut(reason: string, rows: number): void {
    this.leftOut.set(reason, (this.leftOut.get(reason) ?? 0) + rows);
  }

  balance(outcomes: Outcomes, isFinished: boolean): Balance {
    const { read } = this;
    const { stored, replaced, putAside, present, expired } = outcomes;
    const known = [stored, replaced, putAside, present, expired, ...this.leftOut.values()];
    const unfinished = known.reduce((rest, rows) => rest - rows, read);
    assert(isFinished ? unfinished === 0 : unfinished >= 0, () => `${read} rows were read, with the outcomes ${known}`);
    return {
      read,
      stored,
      replaced,
      putAside,
      present,
      expired,
      leftOut: Object.fromEntries(this.leftOut),
      unfinished,
    };
  }
}

/** Formats the summary line. A dry run passes "to store" as `storedWord`. */
export function balanceText(balance: Balance, storedWord = 'stored'): string {
  const always = [
    [balance.stored, storedWord],
    [balance.replaced, 'replaced by a later row'],
    [balance.putAside, 'rejected'],
  ] as const;
  const others = [
    [balance.present, 'already present'],
    [balance.expired, 'expired'],
    ...Object.entries(balance.leftOut).map(
      ([reason, rows]) => [rows, `skipped (${reason === 'repeated heading' ? 'repeated header' : reason})`] as const,
    ),
    [balance.unfinished, 'not confirmed'],
  ] as const;
  const parts = [...always, ...others.filter(([rows]) => rows > 0)].map(
    ([rows, what]) => `${formatCount(rows)} ${what}`,
  );
  return `read ${counted(balance.read, 'row')}: ${parts.join(', ')}`;
}
