/**
 * Steps of transactions and their answers, as protobuf (src/protocol/proto/kv.proto): every replica reads each step and writes its answer. Bytes are
 * views of the input; every field is present. Decoders throw BAD_REQUEST for bytes that are no such message.
 */
import { type BucketId, emptyBytes } from '../../base/index.js';
import {
  bytesFieldBytes,
  flagFieldBytes,
  lengthFieldBytes,
  numberFieldBytes,
  WireReader,
  WireWriter,
} from '../proto/index.js';
import { added, listBytes, none, readInner, writeList } from './list-codec.js';
import type { OperationKind } from './operations.js';
import type {
  Branch,
  ComparedPart,
  Comparison,
  ComparisonOperator,
  KeyName,
  OperationOutcome,
  StepKind,
  TransactionAnswer,
  TransactionOperation,
  TransactionStatus,
  TransactionStep,
} from './transactions.js';

/** Made field by field. */
type Writable<T> = { -readonly [Name in keyof T]: T[Name] };

const nameBytes = ({ bucketId, key }: KeyName): number => numberFieldBytes(bucketId) + bytesFieldBytes(key);

function writeName(writer: WireWriter, { bucketId, key }: KeyName): void {
  writer.numberField(8, bucketId);
  writer.bytesField(18, key);
}

function readName(
  reader: WireReader,
  name: Writable<KeyName> = { bucketId: 0 as BucketId, key: emptyBytes },
): Writable<KeyName> {
  while (reader.hasMore) {
    const tag = reader.tag();
    if (tag === 8) name.bucketId = reader.uint32() as BucketId;
    else if (tag === 18) name.key = reader.view();
    else reader.skip(tag, 1);
  }
  return name;
}

const comparisonBytes = (comparison: Comparison): number =>
  nameBytes(comparison) +
  numberFieldBytes(comparison.part) +
  numberFieldBytes(comparison.operator) +
  numberFieldBytes(comparison.revision) +
  bytesFieldBytes(comparison.value) +
  flagFieldBytes(comparison.isNeeded === true);

function writeComparison(writer: WireWriter, comparison: Comparison): void {
  writeName(writer, comparison);
  writer.numberField(24, comparison.part);
  writer.numberField(32, comparison.operator);
  writer.numberField(40, comparison.revision);
  writer.bytesField(50, comparison.value);
  writer.flagField(56, comparison.isNeeded === true);
}

function readComparison(reader: WireReader): Comparison {
  const comparison: Writable<Comparison> = {
    bucketId: 0 as BucketId,
    key: emptyBytes,
    part: 0 as ComparedPart,
    operator: 0 as ComparisonOperator,
    revision: 0,
    value: emptyBytes,
    isNeeded: false,
  };
  while (reader.hasMore) {
    const tag = reader.tag();
    switch (tag) {
      case 8:
        comparison.bucketId = reader.uint32() as BucketId;
        break;
      case 18:
        comparison.key = reader.view();
        break;
      case 24:
        comparison.part = reader.int32() as ComparedPart;
        break;
      case 32:
        comparison.operator = reader.int32() as ComparisonOperator;
        break;
      case 40:
        comparison.revision = reader.uint64();
        break;
      case 50:
        comparison.value = reader.view();
        break;
      case 56:
        comparison.isNeeded = reader.flag();
        break;
      default:
        reader.skip(tag, 1);
    }
  }
  return comparison;
}

const operationBytes = (operation: TransactionOperation): number =>
  numberFieldBytes(operation.kind) +
  numberFieldBytes(operation.bucketId) +
  bytesFieldBytes(operation.key) +
  bytesFieldBytes(operation.value) +
  numberFieldBytes(operation.ttlMs) +
  numberFieldBytes(operation.place) +
  numberFieldBytes(operation.maxValueBytes) +
  numberFieldBytes(operation.maxVersions) +
  flagFieldBytes(operation.isUnique === true) +
  bytesFieldBytes(operation.checkedIndexes ?? emptyBytes);

function writeOperation(writer: WireWriter, operation: TransactionOperation): void {
  writer.numberField(8, operation.kind);
  writer.numberField(16, operation.bucketId);
  writer.bytesField(26, operation.key);
  writer.bytesField(34, operation.value);
  writer.numberField(40, operation.ttlMs);
  writer.numberField(48, operation.place);
  writer.numberField(56, operation.maxValueBytes);
  writer.numberField(64, operation.maxVersions);
  writer.flagField(72, operation.isUnique === true);
  writer.bytesField(82, operation.checkedIndexes ?? emptyBytes);
}

function readOperation(reader: WireReader): TransactionOperation {
  const operation: Writable<TransactionOperation> = {
    kind: 0 as OperationKind,
    bucketId: 0 as BucketId,
    key: emptyBytes,
    value: emptyBytes,
    ttlMs: 0,
    place: 0,
    maxValueBytes: 0,
    maxVersions: 0,
    isUnique: false,
    checkedIndexes: emptyBytes,
  };
  while (reader.hasMore) {
    const tag = reader.tag();
    switch (tag) {
      case 8:
        operation.kind = reader.int32() as OperationKind;
        break;
      case 16:
        operation.bucketId = reader.uint32() as BucketId;
        break;
      case 26:
        operation.key = reader.view();
        break;
      case 34:
        operation.value = reader.view();
        break;
      case 40:
        operation.ttlMs = reader.uint64();
        break;
      case 48:
        operation.place = reader.uint32();
        break;
      case 56:
        operation.maxValueBytes = reader.uint64();
        break;
      case 64:
        operation.maxVersions = reader.uint32();
        break;
      case 72:
        operation.isUnique = reader.flag();
        break;
      case 82:
        operation.checkedIndexes = reader.view();
        break;
      default:
        reader.skip(tag, 1);
    }
  }
  return operation;
}

const outcomeBytes = (outcome: OperationOutcome): number =>
  numberFieldBytes(outcome.place) +
  numberFieldBytes(outcome.code) +
  flagFieldBytes(outcome.found) +
  bytesFieldBytes(outcome.value) +
  numberFieldBytes(outcome.revision) +
  numberFieldBytes(outcome.expiresAtMs) +
  (outcome.number === undefined ? 0 : 9);

function writeOutcome(writer: WireWriter, outcome: OperationOutcome): void {
  writer.numberField(8, outcome.place);
  writer.numberField(16, outcome.code);
  writer.flagField(24, outcome.found);
  writer.bytesField(34, outcome.value);
  writer.numberField(40, outcome.revision);
  writer.numberField(48, outcome.expiresAtMs);
  if (outcome.number !== undefined) writer.presentDoubleField(57, outcome.number);
}

function readOutcome(reader: WireReader): OperationOutcome {
  const outcome: Writable<OperationOutcome> = {
    place: 0,
    code: 0,
    found: false,
    value: emptyBytes,
    revision: 0,
    expiresAtMs: 0,
  };
  while (reader.hasMore) {
    const tag = reader.tag();
    switch (tag) {
      case 8:
        outcome.place = reader.uint32();
        break;
      case 16:
        outcome.code = reader.uint32();
        break;
      case 24:
        outcome.found = reader.flag();
        break;
      case 34:
        outcome.value = reader.view();
        break;
      case 40:
        outcome.revision = reader.uint64();
        break;
      case 48:
        outcome.expiresAtMs = reader.uint64();
        break;
      case 57:
        outcome.number = reader.double();
        break;
      default:
        reader.skip(tag, 1);
    }
  }
  return outcome;
}

const blankStep = (): Writable<TransactionStep> => ({
  kind: 0 as StepKind,
  attempt: emptyBytes,
  home: null,
  comparisons: none,
  thenDo: none,
  elseDo: none,
  requestClient: emptyBytes,
  requestSequence: 0,
  notAfterMs: 0,
  othersHold: false,
  othersThen: none,
  othersElse: none,
  keys: none,
  branch: 0,
  attempts: none,
  maxJsonBytes: 0,
});

const bytesLength = ({ length }: Buffer): number => length;

/** What is left out has its default. */
export function encodeStep({
  kind = 0 as StepKind,
  attempt = emptyBytes,
  home = null,
  comparisons = none,
  thenDo = none,
  elseDo = none,
  requestClient = emptyBytes,
  requestSequence = 0,
  notAfterMs = 0,
  othersHold = false,
  othersThen = none,
  othersElse = none,
  keys = none,
  branch = 0,
  attempts = none,
  maxJsonBytes = 0,
}: Partial<TransactionStep>): Buffer {
  const bytes =
    numberFieldBytes(kind) +
    bytesFieldBytes(attempt) +
    (home === null ? 0 : lengthFieldBytes(nameBytes(home))) +
    listBytes(comparisons, comparisonBytes) +
    listBytes(thenDo, operationBytes) +
    listBytes(elseDo, operationBytes) +
    bytesFieldBytes(requestClient) +
    numberFieldBytes(requestSequence) +
    numberFieldBytes(notAfterMs) +
    flagFieldBytes(othersHold) +
    listBytes(othersThen, outcomeBytes) +
    listBytes(othersElse, outcomeBytes) +
    listBytes(keys, nameBytes) +
    numberFieldBytes(branch) +
    listBytes(attempts, bytesLength) +
    // Its tag has two bytes.
    (maxJsonBytes === 0 ? 0 : 1 + numberFieldBytes(maxJsonBytes));
  const writer = new WireWriter(Buffer.allocUnsafe(bytes));
  writer.numberField(8, kind);
  writer.bytesField(18, attempt);
  if (home !== null) writeList(writer, 26, [home], nameBytes, writeName);
  writeList(writer, 34, comparisons, comparisonBytes, writeComparison);
  writeList(writer, 42, thenDo, operationBytes, writeOperation);
  writeList(writer, 50, elseDo, operationBytes, writeOperation);
  writer.bytesField(58, requestClient);
  writer.numberField(64, requestSequence);
  writer.numberField(72, notAfterMs);
  writer.flagField(80, othersHold);
  writeList(writer, 90, othersThen, outcomeBytes, writeOutcome);
  writeList(writer, 98, othersElse, outcomeBytes, writeOutcome);
  writeList(writer, 106, keys, nameBytes, writeName);
  writer.numberField(112, branch);
  writeList(writer, 122, attempts, bytesLength, (_, one) => writer.append(one));
  writer.numberField(128, maxJsonBytes);
  return writer.finish();
}

export function decodeStep(payload: Buffer): TransactionStep {
  const reader = new WireReader(payload, 'step of a transaction');
  const step = blankStep();
  while (reader.hasMore) {
    const tag = reader.tag();
    switch (tag) {
      case 8:
        step.kind = reader.int32() as StepKind;
        break;
      case 18:
        step.attempt = reader.view();
        break;
      case 26:
        step.home = readInner(reader, readName, step.home ?? undefined);
        break;
      case 34:
        step.comparisons = added(step.comparisons, readInner(reader, readComparison));
        break;
      case 42:
        step.thenDo = added(step.thenDo, readInner(reader, readOperation));
        break;
      case 50:
        step.elseDo = added(step.elseDo, readInner(reader, readOperation));
        break;
      case 58:
        step.requestClient = reader.view();
        break;
      case 64:
        step.requestSequence = reader.uint64();
        break;
      case 72:
        step.notAfterMs = reader.uint64();
        break;
      case 80:
        step.othersHold = reader.flag();
        break;
      case 90:
        step.othersThen = added(step.othersThen, readInner(reader, readOutcome));
        break;
      case 98:
        step.othersElse = added(step.othersElse, readInner(reader, readOutcome));
        break;
      case 106:
        step.keys = added(step.keys, readInner(reader, readName));
        break;
      case 112:
        step.branch = reader.int32() as Branch;
        break;
      case 122:
        step.attempts = added(step.attempts, reader.view());
        break;
      case 128:
        step.maxJsonBytes = reader.uint32();
        break;
      default:
        reader.skip(tag, 0);
    }
  }
  return step;
}

const blankAnswer = (): Writable<TransactionAnswer> => ({
  status: 0 as TransactionStatus,
  attempt: emptyBytes,
  branch: 0,
  outcomes: none,
  elseOutcomes: none,
  holds: false,
  timeMs: 0,
  expiresAtMs: 0,
});

/** What is left out has its default. */
export function encodeTransactionAnswer({
  status = 0 as TransactionStatus,
  attempt = emptyBytes,
  branch = 0,
  outcomes = none,
  elseOutcomes = none,
  holds = false,
  timeMs = 0,
  expiresAtMs = 0,
}: Partial<TransactionAnswer>): Buffer {
  const bytes =
    numberFieldBytes(status) +
    bytesFieldBytes(attempt) +
    numberFieldBytes(branch) +
    listBytes(outcomes, outcomeBytes) +
    listBytes(elseOutcomes, outcomeBytes) +
    flagFieldBytes(holds) +
    numberFieldBytes(timeMs) +
    numberFieldBytes(expiresAtMs);
  const writer = new WireWriter(Buffer.allocUnsafe(bytes));
  writer.numberField(8, status);
  writer.bytesField(18, attempt);
  writer.numberField(24, branch);
  writeList(writer, 34, outcomes, outcomeBytes, writeOutcome);
  writeList(writer, 42, elseOutcomes, outcomeBytes, writeOutcome);
  writer.flagField(48, holds);
  writer.numberField(56, timeMs);
  writer.numberField(64, expiresAtMs);
  return writer.finish();
}

export function decodeTransactionAnswer(payload: Buffer): TransactionAnswer {
  const reader = new WireReader(payload, 'answer to a transaction');
  const answer = blankAnswer();
  while (reader.hasMore) {
    const tag = reader.tag();
    switch (tag) {
      case 8:
        answer.status = reader.int32() as TransactionStatus;
        break;
      case 18:
        answer.attempt = reader.view();
        break;
      case 24:
        answer.branch = reader.int32() as Branch;
        break;
      case 34:
        answer.outcomes = added(answer.outcomes, readInner(reader, readOutcome));
        break;
      case 42:
        answer.elseOutcomes = added(answer.elseOutcomes, readInner(reader, readOutcome));
        break;
      case 48:
        answer.holds = reader.flag();
        break;
      case 56:
        answer.timeMs = reader.uint64();
        break;
      case 64:
        answer.expiresAtMs = reader.uint64();
        break;
      default:
        reader.skip(tag, 0);
    }
  }
  return answer;
}
