/**
 * Encodes and decodes operations, results, log commands and transaction steps, with the code that is generated from
 * src/protocol/proto/kv.proto. Decoded bytes are views of the input. Decoders throw BAD_REQUEST for malformed input.
 */
import {
  blankOperationResult,
  numberFieldBytes,
  pooledWriter,
  readCommandBatch,
  readOperationBatch,
  readResultBatch,
  readTermCheckAnswer,
  readTermCheckRequest,
  readTransactionAnswer,
  readTransactionStep,
  type TermCheckAnswer,
  type TermCheckRequest,
  WireWriter,
  writeCommandBatch,
  writeOperationBatch,
  writeResultBatch,
  writeTermCheckAnswer,
  writeTermCheckRequest,
  writeTransactionAnswer,
  writeTransactionStep,
} from '../../proto/index.js';
import type { CommandBatch, OperationBatch, ResultBatch } from '../operations.js';
import type { TransactionStep, TransactionStepResponse } from '../transactions.js';

export type { TermCheck } from '../../proto/index.js';

export const encodeOperationBatch = (batch: OperationBatch): Buffer =>
  writeOperationBatch(batch, pooledWriter).finish();

export const decodeOperationBatch = readOperationBatch;

/** A result with default values. Results that start from it have the same V8 shape as decoded ones. */
export const blankResult = blankOperationResult;

export const encodeResultBatch = (batch: ResultBatch): Buffer => writeResultBatch(batch, pooledWriter).finish();

export const decodeResultBatch = readResultBatch;

/** A batch of commands stays in the log for long. A slice of Node's buffer pool would keep all 8 KiB of the pool alive. */
const unpooledWriter = (size: number): WireWriter => new WireWriter(Buffer.allocUnsafeSlow(size));

/** Encodes the data of a log entry. `failoverNumber` is not written: see `withFailoverNumber`. */
export const encodeCommandBatch = (batch: CommandBatch): Buffer => writeCommandBatch(batch, unpooledWriter).finish();

/** Adds the number that opens a span of the failover log to an encoded batch. Protobuf allows appending a field. */
export function withFailoverNumber(batch: Buffer, failoverNumber: number): Buffer {
  const writer = unpooledWriter(batch.length + numberFieldBytes(failoverNumber));
  writer.append(batch);
  writer.numberField(5 << 3, failoverNumber);
  return writer.finish();
}

export const decodeCommandBatch = readCommandBatch;

/** Omitted fields have their default values. */
export const encodeTransactionStep = (step: Partial<TransactionStep>): Buffer =>
  writeTransactionStep(step, pooledWriter).finish();

export const decodeTransactionStep = readTransactionStep;

/** Omitted fields have their default values. */
export const encodeTransactionResponse = (response: Partial<TransactionStepResponse>): Buffer =>
  writeTransactionAnswer(response, pooledWriter).finish();

export const decodeTransactionResponse = readTransactionAnswer;

export const encodeTermCheckRequest = (request: TermCheckRequest): Buffer =>
  writeTermCheckRequest(request, pooledWriter).finish();

export const decodeTermCheckRequest = readTermCheckRequest;

export const encodeTermCheckResponse = (response: TermCheckAnswer): Buffer =>
  writeTermCheckAnswer(response, pooledWriter).finish();

export const decodeTermCheckResponse = readTermCheckAnswer;
