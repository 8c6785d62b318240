/**
 * Row accounting for an import: how many rows had each outcome.
 *
 * Invariant: if the import ran to its end, read = stored + replaced + rejected + present + expired + left out.
 */
import { assert } from '../../base/index.js';
import { formatCount, pluralize } from '../../base/text/index.js';

export type RowOutcomes = {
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

export type RowBalance = RowOutcomes & {
  readonly read: number;
  /** Rows that were excluded on purpose, by reason. */
  readonly leftOut: Readonly<Record<string, number>>;
  /** Rows that were read and not confirmed as stored when the import stopped. */
  readonly unfinished: number;
};

/**
 * Counts rows as they are read, separately from the importer, so that a row lost between the two breaks the invariant.
 */
export class RowLedger {
  private read = 0;
  private readonly leftOut = new Map<string, number>();

  get isEmpty(): boolean {
    return this.read === 0;
  }

  recordRead(rows: number): void {
    this.read += rows;
  }

  /** Records excluded rows. They must already have been counted as read. */
  recordSkipped(reason: string, rows: number): void {
    this.leftOut.set(reason, (this.leftOut.get(reason) ?? 0) + rows);
  }

  balance(outcomes: RowOutcomes, isFinished: boolean): RowBalance {
    const { read } = this;
    const { stored, replaced, putAside, present, expired } = outcomes;
    const outcomeCounts = [stored, replaced, putAside, present, expired, ...this.leftOut.values()];
    const unfinished = outcomeCounts.reduce((remaining, rows) => remaining - rows, read);
    assert(
      isFinished ? unfinished === 0 : unfinished >= 0,
      () => `${read} rows were read, with the outcomes ${outcomeCounts}`,
    );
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

/** Formats the summary line. A dry run passes "to store" as `storedLabel`. */
export function balanceText(balance: RowBalance, storedLabel = 'stored'): string {
  const requiredCounts = [
    [balance.stored, storedLabel],
    [balance.replaced, 'replaced by a later row'],
    [balance.putAside, 'rejected'],
  ] as const;
  const optionalCounts = [
    [balance.present, 'already present'],
    [balance.expired, 'expired'],
    ...Object.entries(balance.leftOut).map(
      ([reason, rows]) => [rows, `skipped (${reason === 'repeated heading' ? 'repeated header' : reason})`] as const,
    ),
    [balance.unfinished, 'not confirmed'],
  ] as const;
  const phrases = [...requiredCounts, ...optionalCounts.filter(([rows]) => rows > 0)].map(
    ([rows, label]) => `${formatCount(rows)} ${label}`,
  );
  return `read ${pluralize(balance.read, 'row')}: ${phrases.join(', ')}`;
}
