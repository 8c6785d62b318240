/** Random messages of the hot path, every field present, with the sizes and numbers at which their encoding changes. */

import { bucketId, bytesToMapKey, nodeId, type ReplicaId, shardId } from '../../../src/base/index.js';
import type * as wire from '../../../src/protocol/wire/index.js';
import type { EntryType, RaftEntry, RaftMessage } from '../../../src/raft/index.js';
import { fc } from '../fast-check.js';

const atMost = (max: number) => (value: number) => Math.min(max, Math.max(0, value));
/** Around the powers of two: where a number takes one byte more. */
const boundaryNumber = fc
  .tuple(fc.nat({ max: 53 }), fc.integer({ min: -1, max: 1 }))
  .map(([power, delta]) => atMost(Number.MAX_SAFE_INTEGER)(2 ** power + delta));

export const number = fc.oneof(fc.nat({ max: 300 }), fc.maxSafeNat(), boundaryNumber, fc.constant(0));
export const u32 = fc.oneof(
  fc.integer({ min: 0, max: 0xffff_ffff }),
  boundaryNumber.map(atMost(0xffff_ffff)),
  fc.constant(0),
);

const shortBytes = fc.uint8Array({ maxLength: 30 }).map((array) => Buffer.from(array));
/** Sizes around those at which the length prefix grows, and the size of a large value. */
const longBytes = fc
  .tuple(fc.constantFrom(127, 128, 16_383, 16_384, 65_536), fc.nat({ max: 255 }))
  .map(([length, byte]) => Buffer.alloc(length, byte));
export const bytes = fc.oneof({ weight: 40, arbitrary: shortBytes }, { weight: 1, arbitrary: longBytes });

const list = <T>(element: fc.Arbitrary<T>) => fc.array(element, { maxLength: 5 });
const text = fc.oneof(fc.string(), fc.string({ unit: 'grapheme', maxLength: 100 }), fc.constant(''));

const bucket = fc.integer({ min: 0, max: 0xffff }).map(bucketId);
const clientId = fc
  .oneof(fc.uint8Array({ minLength: 8, maxLength: 8 }), fc.uint8Array({ maxLength: 200 }))
  .map((array) => bytesToMapKey(Buffer.from(array)));
const level = fc.constantFrom<wire.ConsistencyLevel>(0, 1, 2, 3, 4);
const writeFields = {
  bucketId: bucket,
  key: bytes,
  value: bytes,
  condition: fc.constantFrom<wire.ConditionKind>(0, 1, 2, 3),
  expectedRevision: number,
  expectedValue: bytes,
};

/** A field that few messages have. */
const rareField = (name: string) =>
  fc.option(fc.record({ [name]: bytes.filter(({ length }) => length > 0) }), { nil: {} });
const withLeaseAnd = <T extends object>(name: string, message: fc.Arbitrary<T>) =>
  fc
    .tuple(message, rareField('lease'), rareField(name))
    .map(([fields, lease, extraField]) => ({ ...fields, ...lease, ...extraField }) as T);

const command = fc.record({
  kind: fc.constantFrom<wire.CommandKind>(1, 2, 3, 4, 5, 6, 7, 30, 31, 32, 100),
  ...writeFields,
  expiresAtMs: number,
  session: u32,
  sequence: number,
  maxValueBytes: number,
  maxOldValueBytes: number,
  maxVersions: u32,
  versionsTtlMs: number,
});
export const commandBatch: fc.Arbitrary<wire.CommandBatch> = fc.record({
  timeStampMs: number,
  featureLevel: u32,
  sessions: list(fc.record({ clientId, ackedBelow: number })),
  commands: list(withLeaseAnd('fullBuckets', command)),
});

const operation = fc.record({
  requestId: u32,
  kind: fc.constantFrom<wire.OperationKind>(1, 2, 3, 4, 5, 6, 7, 8, 12, 13, 14, 30, 33),
  ...writeFields,
  ttlMs: number,
  level,
  sequence: number,
  clientId: bytes,
  atLeastIndex: number,
  maxStalenessMs: number,
  maxOldValueBytes: number,
  merging: bytes,
});
export const operationBatch: fc.Arbitrary<wire.OperationBatch> = fc.record({
  clientId,
  ackedBelow: number,
  mapEpoch: number,
  operations: list(withLeaseAnd('trace', operation)),
  notAfterMs: number,
  mapBranches: bytes,
});

const result = fc.record({
  requestId: u32,
  code: u32,
  value: bytes,
  revision: number,
  found: fc.boolean(),
  maybeHappened: fc.boolean(),
  servedLevel: level,
  maybeStale: fc.boolean(),
  leaderHint: text,
  message: text,
  number: fc.oneof(fc.double(), fc.integer(), fc.constant(0)),
  expiresAtMs: number,
  appliedIndex: number,
  ageMs: number,
  replica: fc.option(
    fc.record({ replicaId: u32, touchedIndex: number, voters: fc.array(u32), outgoing: fc.array(u32) }),
  ),
  shownIndex: number,
  merged: bytes,
});
export const resultBatch: fc.Arbitrary<wire.ResultBatch> = fc.record({
  results: list(result),
  mapEpoch: number,
  wallMs: number,
});

const name = fc.record({ bucketId: bucket, key: bytes });
const work = fc.record({
  kind: fc.constantFrom<wire.OperationKind>(1, 2, 3, 4, 5, 6),
  bucketId: bucket,
  key: bytes,
  value: bytes,
  ttlMs: number,
  place: u32,
  maxValueBytes: number,
  maxVersions: u32,
  isUnique: fc.boolean(),
  checkedIndexes: bytes,
});
const outcome = fc.record(
  {
    place: u32,
    code: u32,
    found: fc.boolean(),
    value: bytes,
    revision: number,
    expiresAtMs: number,
    number: fc.oneof(fc.double(), fc.integer(), fc.constant(0)),
  },
  { requiredKeys: ['place', 'code', 'found', 'value', 'revision', 'expiresAtMs'] },
);
export const transactionStep: fc.Arbitrary<wire.TransactionStep> = fc.record({
  kind: fc.constantFrom<wire.StepKind>(1, 2, 3, 4, 5, 6),
  attempt: bytes,
  home: fc.option(name),
  comparisons: list(
    fc.record({
      bucketId: bucket,
      key: bytes,
      part: fc.constantFrom<wire.ComparedPart>(1, 2, 3),
      operator: fc.constantFrom<wire.ComparisonOperator>(1, 2, 3, 4, 5, 6),
      revision: number,
      value: bytes,
      isNeeded: fc.boolean(),
    }),
  ),
  thenDo: list(work),
  elseDo: list(work),
  requestClient: bytes,
  requestSequence: number,
  notAfterMs: number,
  othersHold: fc.boolean(),
  othersThen: list(outcome),
  othersElse: list(outcome),
  keys: list(name),
  branch: fc.constantFrom<wire.Branch>(0, 1, 2),
  attempts: list(bytes),
  maxJsonBytes: u32,
});
export const transactionStepResponse: fc.Arbitrary<wire.TransactionStepResponse> = fc.record({
  status: fc.constantFrom<wire.TransactionStatus>(1, 2, 3, 4, 5, 6),
  attempt: bytes,
  branch: fc.constantFrom<wire.Branch>(0, 1, 2),
  outcomes: list(outcome),
  elseOutcomes: list(outcome),
  holds: fc.boolean(),
  timeMs: number,
  expiresAtMs: number,
});

const replica = u32.map((id) => id as ReplicaId);
const replicas = fc.array(replica, { maxLength: 4 });
const commonFields = { from: replica, to: replica, term: number };
const configuration = fc.record({ voters: replicas, outgoing: replicas, learners: replicas, learnersNext: replicas });
const newEntry = fc.record({ term: number, type: fc.constantFrom<EntryType>(0, 1, 2), data: bytes });
const kind = <Type extends RaftMessage['type']>(type: Type) => fc.constant(type);
const append = fc
  .record({
    type: kind('AppendRequest'),
    ...commonFields,
    // Entries are numbered from here, and stay below 2^53.
    prevIndex: fc.oneof(fc.nat({ max: 300 }), fc.maxSafeNat().map(atMost(2 ** 52))),
    prevTerm: number,
    commitIndex: number,
    entries: fc.array(newEntry, { maxLength: 4 }),
  })
  .map((message) => ({
    ...message,
    entries: message.entries.map((entry, at): RaftEntry => ({ ...entry, index: message.prevIndex + 1 + at })),
  }));
const heartbeat = fc.record({
  type: kind('HeartbeatRequest'),
  ...commonFields,
  commitIndex: number,
  round: number,
  answeredRound: number,
  confirmedRound: number,
  leaderCommitIndex: number,
});

const raftMessage: fc.Arbitrary<RaftMessage> = fc.oneof(
  append,
  fc.record({
    type: kind('AppendResponse'),
    ...commonFields,
    index: number,
    rejected: fc.boolean(),
    hintIndex: number,
    hintTerm: number,
  }),
  heartbeat,
  heartbeat.map((message): RaftMessage => ({ ...message, quiesce: true })),
  fc.record({ type: kind('HeartbeatResponse'), ...commonFields, round: number, asksAge: fc.boolean() }),
  fc.record({
    type: kind('VoteRequest'),
    ...commonFields,
    preVote: fc.boolean(),
    lastIndex: number,
    lastTerm: number,
    leadershipTransfer: fc.boolean(),
  }),
  fc.record({ type: kind('VoteResponse'), ...commonFields, preVote: fc.boolean(), granted: fc.boolean() }),
  fc.record({
    type: kind('SnapshotRequest'),
    ...commonFields,
    snapshot: fc.record({ index: number, term: number, configuration }),
  }),
  fc.record({ type: kind('TimeoutNow'), ...commonFields }),
);

export const envelopeItem: fc.Arbitrary<wire.EnvelopeItem> = fc.record({
  shardId: fc.integer({ min: 0, max: 0xffff }).map(shardId),
  message: raftMessage,
});
const nodeName = fc.oneof(
  fc.constantFrom('n1', 'node-17', 'n'.repeat(63)).map(nodeId),
  // Node ids that another version might allow.
  text.map((name) => name as wire.Envelope['fromNode']),
);
export const envelope: fc.Arbitrary<wire.Envelope> = fc.record({
  fromNode: nodeName,
  fromIncarnation: u32,
  toIncarnation: u32,
  items: list(envelopeItem),
  diskWriteMs: u32,
  diskState: u32,
  logMark: number,
  heardLogMark: number,
  earlierLogMark: number,
  fromStart: u32,
  toStart: u32,
});
