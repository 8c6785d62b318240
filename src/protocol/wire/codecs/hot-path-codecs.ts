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
  type TermCheckAnswerFields,
  type TermCheckFields,
  type TermCheckRequestFields,
  WireWriter,
  writeCommandBatch,
  writeOperationBatch,
  writeResultBatch,
  writeTermCheckAnswer,
  writeTermCheckRequest,
  writeTransactionAnswer,
  writeTransactionStep,
} from '../../proto/index.js';
import type { CommandBatch, OperationBatch, OperationResult, ResultBatch } from '../operations.js';
import type { TransactionStep, TransactionStepResponse } from '../transactions.js';

export const encodeOperationBatch = (batch: OperationBatch): Buffer =>
  writeOperationBatch(batch, pooledWriter).finish();

export const decodeOperationBatch = readOperationBatch as (payload: Buffer) => OperationBatch;

/** A result with default values. Results that start from it have the same V8 shape as decoded ones. */
export const blankResult = blankOperationResult as () => OperationResult;

export const encodeResultBatch = (batch: ResultBatch): Buffer => writeResultBatch(batch, pooledWriter).finish();

export const decodeResultBatch = readResultBatch as (payload: Buffer) => ResultBatch;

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

export const decodeCommandBatch = readCommandBatch as (payload: Buffer) => CommandBatch;

/** Omitted fields have their default values. */
export const encodeTransactionStep = (step: Partial<TransactionStep>): Buffer =>
  writeTransactionStep(step, pooledWriter).finish();

export const decodeTransactionStep = readTransactionStep as (payload: Buffer) => TransactionStep;

/** Omitted fields have their default values. */
export const encodeTransactionResponse = (response: Partial<TransactionStepResponse>): Buffer =>
  writeTransactionAnswer(response, pooledWriter).finish();

export const decodeTransactionResponse = readTransactionAnswer as (payload: Buffer) => TransactionStepResponse;

/** The replica `from` is in `term`, and either it or the replica `to` leads the shard. */
export type TermCheck = Readonly<TermCheckFields>;

export const encodeTermCheckRequest = (request: TermCheckRequestFields): Buffer =>
  writeTermCheckRequest(request, pooledWriter).finish();

export const decodeTermCheckRequest = readTermCheckRequest;

export const encodeTermCheckResponse = (response: TermCheckAnswerFields): Buffer =>
  writeTermCheckAnswer(response, pooledWriter).finish();

export const decodeTermCheckResponse = readTermCheckAnswer;
