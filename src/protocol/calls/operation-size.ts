/** The size of an operation in a message to a node. */
import type { Operation } from '../wire/index.js';

/** Estimated wire overhead of an operation beyond its keys and values, and of a batch beyond its operations. */
const operationOverheadBytes = 64;
export const batchOverheadBytes = 64;

export type SizedOperation = Pick<Operation, 'kind' | 'key' | 'value' | 'expectedValue' | 'merging'>;

export const operationBytes = ({ key, value, expectedValue, merging }: SizedOperation): number =>
  key.length + value.length + expectedValue.length + merging.length + operationOverheadBytes;

export const bytesInMessage = (operation: SizedOperation): number => operationBytes(operation) + batchOverheadBytes;

/** Whether the operation fits into a message of its own. */
export const fitsMessage = (operation: SizedOperation, maxPayloadBytes: number): boolean =>
  bytesInMessage(operation) <= maxPayloadBytes;

/** The maximum combined size of key and value that fits into a message. */
export const maxOperationBytes = (maxPayloadBytes: number): number =>
  maxPayloadBytes - operationOverheadBytes - batchOverheadBytes;
