/** The rules of transactions over several shards as they are, and mistakes that the model has to find. */

export type Rules = {
  /** An attempt that was given up is never decided for. */
  readonly remembersAborts: boolean;
  /** A step that comes again, however late, changes nothing. */
  readonly remembersPrepare: boolean;
  /** Of all attempts for a request one is carried out. */
  readonly remembersRequests: boolean;
  readonly remembersImpossible: boolean;
  /** What was decided is known until every shard has done its part, also when its request is long forgotten. */
  readonly abortLooksAtDecisions: boolean;
  readonly forgetsLast: boolean;
  /** Only the attempt that was itself decided for is carried out. */
  readonly looksAtTheWinner: boolean;
  readonly readsAskHome: boolean;
  /** Where what was there is over by the time that home has answered. */
  readonly asksAgainAfterEnds: boolean;
  /** Several keys, to know what they held at one moment. */
  readonly readsTwice: boolean;
  readonly writesWait: boolean;
  readonly locksComparedKeys: boolean;
  /** Where one operation cannot be done, none is. */
  readonly isAllOrNothing: boolean;
  /** Home decides nothing once a key that was looked at elsewhere may be over. */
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
