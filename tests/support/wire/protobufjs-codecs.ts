/**
 * The hot-path messages as protobufjs' generated code encodes and decodes them: the reference for the project's own
 * codecs.
 */
import { crc32 } from 'node:zlib';
import { bytesToMapKey, emptyBytes, type NodeId, type ReplicaId, type ShardId } from '../../../src/base/index.js';
import { messages } from '../../../src/protocol/proto/index.js';
import type * as wire from '../../../src/protocol/wire/index.js';
import type { EntryType, RaftMessage } from '../../../src/raft/index.js';

type GeneratedCodec = {
  encode(message: unknown): { finish(): Uint8Array };
  decode(payload: Uint8Array): Record<string, unknown>;
};
const asGeneratedCodec = (codec: unknown): GeneratedCodec => codec as GeneratedCodec;
const encodeWith = (codec: unknown, message: unknown): Buffer =>
  asGeneratedCodec(codec).encode(message).finish() as Buffer;

const orderFields = ['callSequence', 'writer', 'predecessor'];
const commandFields = [
  'kind',
  'bucketId',
  'key',
  'value',
  'condition',
  'expectedRevision',
  'expectedValue',
  'expiresAtMs',
  'session',
  'sequence',
  'maxValueBytes',
  'maxOldValueBytes',
  'maxVersions',
  'versionsTtlMs',
  'lease',
  'fullBuckets',
  ...orderFields,
];
const operationFields = [
  'requestId',
  'kind',
  'bucketId',
  'key',
  'value',
  'condition',
  'expectedRevision',
  'expectedValue',
  'ttlMs',
  'level',
  'sequence',
  'clientId',
  'atLeastIndex',
  'maxStalenessMs',
  'maxOldValueBytes',
  'merging',
  'lease',
  'trace',
  ...orderFields,
];
const resultFields = [
  'requestId',
  'code',
  'value',
  'revision',
  'found',
  'maybeHappened',
  'servedLevel',
  'maybeStale',
  'leaderHint',
  'message',
  'number',
  'expiresAtMs',
  'appliedIndex',
  'ageMs',
  'shownIndex',
  'merged',
  'reason',
];
const batchFields = ['clientId', 'ackedBelow', 'mapEpoch', 'operations', 'notAfterMs', 'mapBranches'];
const replicaInfoFields = ['replicaId', 'touchedIndex', 'voters', 'outgoing'];

type Fields = Record<string, unknown>;
/** Few messages have this field. It is absent when empty. */
const isAbsent = ([name, value]: readonly [string, unknown]): boolean =>
  ['lease', 'trace', 'fullBuckets'].includes(name)
    ? (value as Uint8Array).length === 0
    : [...orderFields, 'reason'].includes(name) && value === 0;
/** protobufjs keeps absent fields on the prototype. */
const pickFields = (message: unknown, names: readonly string[]): Fields =>
  Object.fromEntries(
    names.map((name) => [name, (message as Fields)[name]] as const).filter((field) => !isAbsent(field)),
  );
const pickFieldsOfAll = (list: unknown, names: readonly string[]): Fields[] =>
  (list as unknown[]).map((message) => pickFields(message, names));

const idBytes = (clientId: string): Buffer => Buffer.from(clientId, 'latin1');
const idOf = (bytes: unknown): string => bytesToMapKey(bytes as Buffer);

export const commandBatchReference = {
  encode: ({ sessions, ...batch }: wire.CommandBatch): Buffer => {
    const ids = sessions.map(({ clientId, ackedBelow }) => ({ clientId: idBytes(clientId), ackedBelow }));
    return encodeWith(messages.CommandBatch, { ...batch, sessions: ids });
  },
  decode: (payload: Buffer): unknown => {
    const { timeStampMs, featureLevel, sessions, commands, failoverNumber } = asGeneratedCodec(
      messages.CommandBatch,
    ).decode(payload);
    const ids = (sessions as Fields[]).map(({ clientId, ackedBelow }) => ({ clientId: idOf(clientId), ackedBelow }));
    const batch = { timeStampMs, featureLevel, sessions: ids, commands: pickFieldsOfAll(commands, commandFields) };
    return failoverNumber === 0 ? batch : { ...batch, failoverNumber };
  },
};

export const operationBatchReference = {
  encode: (batch: wire.OperationBatch): Buffer =>
    encodeWith(messages.OperationBatch, { ...batch, clientId: idBytes(batch.clientId) }),
  decode: (payload: Buffer): unknown => {
    const { clientId, operations, ...rest } = pickFields(
      asGeneratedCodec(messages.OperationBatch).decode(payload),
      batchFields,
    );
    return { clientId: idOf(clientId), ...rest, operations: pickFieldsOfAll(operations, operationFields) };
  },
};

export const resultBatchReference = {
  encode: (batch: wire.ResultBatch): Buffer => encodeWith(messages.ResultBatch, batch),
  decode: (payload: Buffer): unknown => {
    const { results, mapEpoch, wallMs } = asGeneratedCodec(messages.ResultBatch).decode(payload);
    const decodedResults = (results as Fields[]).map((result) => ({
      ...pickFields(result, resultFields),
      replica: result.replica === null ? null : pickFields(result.replica, replicaInfoFields),
    }));
    return { results: decodedResults, mapEpoch, wallMs };
  },
};

const outcomeFields = ['place', 'code', 'found', 'value', 'revision', 'expiresAtMs'];
const outcomesOf = (list: unknown): Fields[] =>
  (list as Fields[]).map((outcome) => ({
    ...pickFields(outcome, outcomeFields),
    ...(outcome.number === null ? {} : { number: outcome.number }),
  }));
const nameFields = ['bucketId', 'key'];
const stepFields = [
  'kind',
  'attempt',
  'requestClient',
  'requestSequence',
  'notAfterMs',
  'othersHold',
  'branch',
  'attempts',
  'maxJsonBytes',
];
const workFields = [
  'kind',
  'bucketId',
  'key',
  'value',
  'ttlMs',
  'place',
  'maxValueBytes',
  'maxVersions',
  'isUnique',
  'checkedIndexes',
];

export const stepReference = {
  encode: (step: wire.TransactionStep): Buffer => encodeWith(messages.TransactionStep, step),
  decode: (payload: Buffer): unknown => {
    const step = asGeneratedCodec(messages.TransactionStep).decode(payload);
    return {
      ...pickFields(step, stepFields),
      ...pickFields(
        step,
        ['thenDigest', 'elseDigest', 'keyScope'].filter((field) => Object.hasOwn(step, field)),
      ),
      home: step.home === null ? null : pickFields(step.home, nameFields),
      comparisons: pickFieldsOfAll(step.comparisons, [
        ...nameFields,
        'part',
        'operator',
        'revision',
        'value',
        'isNeeded',
      ]),
      thenDo: pickFieldsOfAll(step.thenDo, workFields),
      elseDo: pickFieldsOfAll(step.elseDo, workFields),
      othersThen: outcomesOf(step.othersThen),
      othersElse: outcomesOf(step.othersElse),
      keys: pickFieldsOfAll(step.keys, nameFields),
    };
  },
};

export const stepResponseReference = {
  encode: (response: wire.TransactionStepResponse): Buffer => encodeWith(messages.TransactionAnswer, response),
  decode: (payload: Buffer): unknown => {
    const response = asGeneratedCodec(messages.TransactionAnswer).decode(payload);
    return {
      ...pickFields(response, ['status', 'attempt', 'branch', 'holds', 'timeMs', 'expiresAtMs']),
      ...(Object.hasOwn(response, 'digest') && { digest: response.digest }),
      ...(Object.hasOwn(response, 'keyScope') && { keyScope: response.keyScope }),
      outcomes: outcomesOf(response.outcomes),
      elseOutcomes: outcomesOf(response.elseOutcomes),
    };
  },
};

const messageTypes = {
  AppendRequest: 1,
  AppendResponse: 2,
  HeartbeatRequest: 3,
  HeartbeatResponse: 4,
  VoteRequest: 5,
  VoteResponse: 6,
  SnapshotRequest: 7,
  TimeoutNow: 8,
} as const;

function toWire({ shardId: shard, message }: wire.EnvelopeItem): object {
  const { from, to, term } = message;
  const commonFields = { type: messageTypes[message.type], shard, from, to, term };
  switch (message.type) {
    case 'AppendRequest': {
      const { prevIndex: index, prevTerm: logTerm, commitIndex, entries } = message;
      return { ...commonFields, index, logTerm, commitIndex, entries };
    }
    case 'AppendResponse': {
      const { index, rejected: verdict, hintIndex, hintTerm } = message;
      return { ...commonFields, index, verdict, hintIndex, hintTerm };
    }
    case 'HeartbeatRequest': {
      const { commitIndex, round, answeredRound: index, confirmedRound: logTerm, quiesce } = message;
      const { leaderCommitIndex: hintIndex } = message;
      return { ...commonFields, commitIndex, round, verdict: quiesce === true, index, logTerm, hintIndex };
    }
    case 'HeartbeatResponse':
      return { ...commonFields, round: message.round, verdict: message.asksAge };
    case 'VoteRequest': {
      const { lastIndex: index, lastTerm: logTerm, preVote, leadershipTransfer } = message;
      return { ...commonFields, index, logTerm, preVote, leadershipTransfer };
    }
    case 'VoteResponse':
      return { ...commonFields, preVote: message.preVote, verdict: message.granted };
    case 'SnapshotRequest':
      return { ...commonFields, snapshot: message.snapshot };
    case 'TimeoutNow':
      return commonFields;
  }
}

type WireMessage = InstanceType<typeof messages.RaftMessage>;

const snapshotOf = ({ snapshot }: WireMessage) => {
  const ids = (members: readonly number[] | null | undefined): ReplicaId[] => [...(members ?? [])] as ReplicaId[];
  const configuration = snapshot?.configuration;
  return {
    index: snapshot?.index ?? 0,
    term: snapshot?.term ?? 0,
    configuration: {
      voters: ids(configuration?.voters),
      outgoing: ids(configuration?.outgoing),
      learners: ids(configuration?.learners),
      learnersNext: ids(configuration?.learnersNext),
    },
  };
};

/**
 * Indexes are incremented one by one, as in the project's codec. Beyond 2^53, in damaged input, that differs from a
 * sum.
 */
const entriesOf = ({ index: previousIndex, entries }: WireMessage) => {
  let index = previousIndex;
  return (entries ?? []).map((entry) => {
    index += 1;
    const { term, type, data } = entry;
    return { term: term ?? 0, index, type: (type ?? 0) as EntryType, data: (data ?? emptyBytes) as Buffer };
  });
};

function fromWire(message: WireMessage): RaftMessage | undefined {
  const common = { from: message.from as ReplicaId, to: message.to as ReplicaId, term: message.term };
  const { index, logTerm, commitIndex, round, verdict, preVote, hintIndex, hintTerm, leadershipTransfer } = message;
  switch (message.type as number) {
    case messageTypes.AppendRequest: {
      const logPosition = { prevIndex: index, prevTerm: logTerm, commitIndex };
      return { type: 'AppendRequest', ...common, ...logPosition, entries: entriesOf(message) };
    }
    case messageTypes.AppendResponse:
      return { type: 'AppendResponse', ...common, index, rejected: verdict, hintIndex, hintTerm };
    case messageTypes.HeartbeatRequest: {
      const rounds = { round, answeredRound: index, confirmedRound: logTerm, leaderCommitIndex: hintIndex };
      return { type: 'HeartbeatRequest', ...common, ...rounds, commitIndex, ...(verdict ? { quiesce: true } : {}) };
    }
    case messageTypes.HeartbeatResponse:
      return { type: 'HeartbeatResponse', ...common, round, asksAge: verdict };
    case messageTypes.VoteRequest:
      return { type: 'VoteRequest', ...common, preVote, lastIndex: index, lastTerm: logTerm, leadershipTransfer };
    case messageTypes.VoteResponse:
      return { type: 'VoteResponse', ...common, preVote, granted: verdict };
    case messageTypes.SnapshotRequest:
      return { type: 'SnapshotRequest', ...common, snapshot: snapshotOf(message) };
    case messageTypes.TimeoutNow:
      return { type: 'TimeoutNow', ...common };
    default:
      return undefined;
  }
}

/** Returns the bytes with the correct checksum in their last four. */
export function withChecksum(bytes: Uint8Array): Buffer {
  const envelope = Buffer.from(bytes);
  const end = envelope.length - 4;
  envelope.writeUInt32LE(crc32(envelope.subarray(0, end)), end);
  return envelope;
}

export const envelopeReference = {
  encode: ({ items, ...envelope }: wire.Envelope): Buffer => {
    // protobufjs leaves a checksum of 0 out.
    return withChecksum(encodeWith(messages.Envelope, { ...envelope, messages: items.map(toWire), checksum: 1 }));
  },
  /** Decodes a sealed payload without verifying the checksum. */
  decode: (payload: Buffer): unknown => {
    const {
      messages: wireMessages,
      fromNode,
      fromIncarnation,
      toIncarnation,
      diskWriteMs,
      diskState,
      logMark,
      heardLogMark,
      earlierLogMark,
      fromStart,
      toStart,
    } = messages.Envelope.decode(payload);
    const items = (wireMessages as WireMessage[]).flatMap((wireMessage) => {
      const message = fromWire(wireMessage);
      return message === undefined ? [] : [{ shardId: wireMessage.shard as ShardId, message }];
    });
    const marks = { logMark, heardLogMark, earlierLogMark, fromStart, toStart };
    return { fromNode: fromNode as NodeId, fromIncarnation, toIncarnation, items, diskWriteMs, diskState, ...marks };
  },
};
