/** The rules of the two-phase commit across shards, and the mistakes that the model must detect. */

export type Rules = {
  /** An aborted attempt is never committed. */
  readonly remembersAborts: boolean;
  /** A repeated prepare changes nothing, however late it arrives. */
  readonly remembersPrepare: boolean;
  /** Only one of the attempts for a request is executed. */
  readonly remembersRequests: boolean;
  readonly remembersImpossible: boolean;
  /** A decision is kept until every shard has applied its part, even after its request is forgotten. */
  readonly abortLooksAtDecisions: boolean;
  readonly forgetsLast: boolean;
  /** Only the attempt that won the decision is executed. */
  readonly looksAtTheWinner: boolean;
  readonly readsAskHome: boolean;
  /** A read queries the primary shard again if the value has expired by the time that shard responds. */
  readonly asksAgainAfterEnds: boolean;
  /** A multi-key read reads twice, to get the values of one moment. */
  readonly readsTwice: boolean;
  readonly writesWait: boolean;
  readonly locksComparedKeys: boolean;
  /** If one operation is impossible, none is executed. */
  readonly isAllOrNothing: boolean;
  /** The primary shard makes no decision once a key that was read on another shard may have expired. */
  readonly heedsEnds: boolean;
};

export const rulesAsTheyAre: Rules = {
  remembersAborts: true,
  remembersPrepare: true,
  remembersRequests: true,
  remembersImpossible: true,
  abortLooksAtDecisions: true,
  forgetsLast: true,
  looksAtTheWinner: true,
  readsAskHome: true,
  asksAgainAfterEnds: true,
  readsTwice: true,
  writesWait: true,
  locksComparedKeys: true,
  isAllOrNothing: true,
  heedsEnds: true,
};

export const mistakes = {
  'decide-after-abort': { remembersAborts: false },
  'prepare-repeated': { remembersPrepare: false },
  'request-not-remembered': { remembersRequests: false },
  'impossible-not-remembered': { remembersImpossible: false },
  'abort-after-the-memory': { abortLooksAtDecisions: false },
  'forget-too-early': { forgetsLast: false },
  'any-attempt': { looksAtTheWinner: false },
  'read-past-a-lock': { readsAskHome: false },
  'read-after-an-end': { asksAgainAfterEnds: false },
  'read-once': { readsTwice: false },
  'write-under-a-lock': { writesWait: false },
  'compared-but-not-locked': { locksComparedKeys: false },
  'partly-applied': { isAllOrNothing: false },
  'decide-after-the-end': { heedsEnds: false },
} satisfies Readonly<Record<string, Partial<Rules>>>;
