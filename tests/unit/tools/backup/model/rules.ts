/** The rules of "hold, cut, go on", and of backups that build on others, as they are; and mistakes that the model has to find. */

export type Rules = {
  /** A barrier counts in the term alone in which its leader held. */
  readonly looksAtTheTerm: boolean;
  /** What other shards are told of a decided transaction waits as every write does. */
  readonly holdsFinish: boolean;
  /** A leader that went on before its barrier takes none any more. */
  readonly looksAtTheEnd: boolean;
  /** No barrier is asked for before every leader holds. */
  readonly waitsForAll: boolean;
  /** Of a key that a transaction has the copy holds what was decided. */
  readonly settlesLocks: boolean;
  /** A shard tells what has changed only where it knows of every key that went since the base. */
  readonly looksAtDeletions: boolean;
  /** And only where it remembers the very cut of the base. */
  readonly knowsTheCut: boolean;
  /** A key that a transaction has is told of, whenever it was written. */
  readonly tellsSettledKeys: boolean;
  /** Of a key that went and came back its value holds. */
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
