/**
 * The rules of the consistent-cut protocol (hold writes, cut, resume) and of incremental backups, and the mutants that
 * the model must detect.
 */

export type Rules = {
  /** A barrier is valid only in the term in which its leader held writes. */
  readonly looksAtTheTerm: boolean;
  /** The second phase of a decided transaction is held like any other write. */
  readonly holdsFinish: boolean;
  /** A leader that resumed writes before its barrier no longer accepts the barrier. */
  readonly looksAtTheEnd: boolean;
  /** No barrier is requested until every leader holds writes. */
  readonly waitsForAll: boolean;
  /** For a key locked by a transaction, the copy holds the decided outcome. */
  readonly settlesLocks: boolean;
  /** A shard serves an increment only if it has a record of every key deleted since the base. */
  readonly looksAtDeletions: boolean;
  /** A shard serves an increment only if it remembers the exact cut of the base. */
  readonly knowsTheCut: boolean;
  /** An increment includes every key that a transaction has locked, whenever it was written. */
  readonly tellsSettledKeys: boolean;
  /** For a key that was deleted and written again, the value wins over the deletion. */
  readonly valuesWin: boolean;
};

export const rulesAsTheyAre: Rules = {
  looksAtTheTerm: true,
  holdsFinish: true,
  looksAtTheEnd: true,
  waitsForAll: true,
  settlesLocks: true,
  looksAtDeletions: true,
  knowsTheCut: true,
  tellsSettledKeys: true,
  valuesWin: true,
};

export const mistakes = {
  'barrier-of-another-term': { looksAtTheTerm: false },
  'finish-during-hold': { holdsFinish: false },
  'hold-that-ran-out': { looksAtTheEnd: false },
  'barrier-before-all-hold': { waitsForAll: false },
  'locks-not-settled': { settlesLocks: false },
  'base-older-than-deletions': { looksAtDeletions: false },
  'base-of-another-history': { knowsTheCut: false },
  'settled-keys-untold': { tellsSettledKeys: false },
  'gone-over-values': { valuesWin: false },
} satisfies Readonly<Record<string, Partial<Rules>>>;
