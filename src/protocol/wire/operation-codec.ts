/**
 * Batches of operations, from smart clients to nodes, as protobuf (src/protocol/proto/kv.proto). Bytes are views of the input;
 * every field is present. `decodeOperationBatch` throws BAD_REQUEST for bytes that are no such message.
 */
import { type BucketId, emptyBytes } from '../../base/index.js';
import {
  bytesFieldBytes,
  latin1FieldBytes,
  lengthFieldBytes,
  numberFieldBytes,
  WireReader,
  WireWriter,
} from '../proto/index.js';
import { noteLease } from './leases.js';
import type { ConditionKind, ConsistencyLevel, Operation, OperationBatch, OperationKind } from './operations.js';
import { noteTrace } from './traces.js';

const operationBytes = (operation: Operation): number =>
  numberFieldBytes(operation.requestId) +
  numberFieldBytes(operation.kind) +
  numberFieldBytes(operation.bucketId) +
  bytesFieldBytes(operation.key) +
  bytesFieldBytes(operation.value) +
  numberFieldBytes(operation.condition) +
  numberFieldBytes(operation.expectedRevision) +
  bytesFieldBytes(operation.expectedValue) +
  numberFieldBytes(operation.ttlMs) +
  numberFieldBytes(operation.level) +
  numberFieldBytes(operation.sequence) +
  bytesFieldBytes(operation.clientId) +
  numberFieldBytes(operation.atLeastIndex) +
  numberFieldBytes(operation.maxStalenessMs) +
  numberFieldBytes(operation.maxOldValueBytes) +
  // Tags of two bytes.
  (operation.merging.length > 0 ? 1 + bytesFieldBytes(operation.merging) : 0) +
  (operation.lease === undefined ? 0 : 1 + bytesFieldBytes(operation.lease)) +
  (operation.trace === undefined ? 0 : 1 + bytesFieldBytes(operation.trace));

function writeOperation(writer: WireWriter, operation: Operation): void {
  writer.numberField(8, operation.requestId);
  writer.numberField(16, operation.kind);
  writer.numberField(24, operation.bucketId);
  writer.bytesField(34, operation.key);
  writer.bytesField(42, operation.value);
  writer.numberField(48, operation.condition);
  writer.numberField(56, operation.expectedRevision);
  writer.bytesField(66, operation.expectedValue);
  writer.numberField(72, operation.ttlMs);
  writer.numberField(80, operation.level);
  writer.numberField(88, operation.sequence);
  writer.bytesField(98, operation.clientId);
  writer.numberField(104, operation.atLeastIndex);
  writer.numberField(112, operation.maxStalenessMs);
  writer.numberField(120, operation.maxOldValueBytes);
  writer.bytesField(130, operation.merging);
  if (operation.lease !== undefined) writer.bytesField(162, operation.lease);
  if (operation.trace !== undefined) writer.bytesField(170, operation.trace);
}

export function encodeOperationBatch(batch: OperationBatch): Buffer {
  const { clientId, ackedBelow, mapEpoch, operations, notAfterMs = 0, mapBranches = emptyBytes } = batch;
  let size = latin1FieldBytes(clientId) + numberFieldBytes(ackedBelow) + numberFieldBytes(mapEpoch);
  size += numberFieldBytes(notAfterMs) + bytesFieldBytes(mapBranches);
  const sizes = operations.map(operationBytes);
  for (const bytes of sizes) size += lengthFieldBytes(bytes);
  const writer = new WireWriter(Buffer.allocUnsafe(size));
  writer.latin1Field(10, clientId);
  writer.numberField(16, ackedBelow);
  writer.numberField(24, mapEpoch);
  let at = 0;
  for (const operation of operations) {
    writer.lengthField(34, sizes[at++] as number);
    writeOperation(writer, operation);
  }
  writer.numberField(40, notAfterMs);
  writer.bytesField(50, mapBranches);
  return writer.finish();
}

/** Every field in one literal: all operations have one shape. */
const blankOperation = (): Operation => ({
  requestId: 0,
  kind: 0 as OperationKind,
  bucketId: 0 as BucketId,
  key: emptyBytes,
  value: emptyBytes,
  condition: 0,
  expectedRevision: 0,
  expectedValue: emptyBytes,
  ttlMs: 0,
  level: 0,
  sequence: 0,
  clientId: emptyBytes,
  atLeastIndex: 0,
  maxStalenessMs: 0,
  maxOldValueBytes: 0,
  merging: emptyBytes,
});

function readOperation(reader: WireReader): Operation {
  const operation = blankOperation();
  while (reader.hasMore) {
    const tag = reader.tag();
    switch (tag) {
      case 8:
        operation.requestId = reader.uint32();
        break;
      case 16:
        operation.kind = reader.int32() as OperationKind;
        break;
      case 24:
        operation.bucketId = reader.uint32() as BucketId;
        break;
      case 34:
        operation.key = reader.view();
        break;
      case 42:
        operation.value = reader.view();
        break;
      case 48:
        operation.condition = reader.int32() as ConditionKind;
        break;
      case 56:
        operation.expectedRevision = reader.uint64();
        break;
      case 66:
        operation.expectedValue = reader.view();
        break;
      case 72:
        operation.ttlMs = reader.uint64();
        break;
      case 80:
        operation.level = reader.int32() as ConsistencyLevel;
        break;
      case 88:
        operation.sequence = reader.uint64();
        break;
      case 98:
        operation.clientId = reader.view();
        break;
      case 104:
        operation.atLeastIndex = reader.uint64();
        break;
      case 112:
        operation.maxStalenessMs = reader.uint64();
        break;
      case 120:
        operation.maxOldValueBytes = reader.uint64();
        break;
      case 130:
        operation.merging = reader.view();
        break;
      case 162:
        noteLease(operation, reader.view());
        break;
      case 170:
        noteTrace(operation, reader.view());
        break;
      default:
        reader.skip(tag, 1);
    }
  }
  return operation;
}

export function decodeOperationBatch(payload: Buffer): OperationBatch {
  const reader = new WireReader(payload, 'batch of operations');
  const batch: OperationBatch = {
    clientId: '',
    ackedBelow: 0,
    mapEpoch: 0,
    operations: [],
    notAfterMs: 0,
    mapBranches: emptyBytes,
  };
  while (reader.hasMore) {
    const tag = reader.tag();
    switch (tag) {
      case 10:
        batch.clientId = reader.latin1();
        break;
      case 16:
        batch.ackedBelow = reader.uint64();
        break;
      case 24:
        batch.mapEpoch = reader.uint64();
        break;
      case 34: {
        const outer = reader.enter();
        batch.operations.push(readOperation(reader));
        reader.leave(outer);
        break;
      }
      case 40:
        batch.notAfterMs = reader.uint64();
        break;
      case 50:
        batch.mapBranches = reader.view();
        break;
      default:
        reader.skip(tag, 0);
    }
  }
  return batch;
}
