/**
 * The writes of an `update` with a request id. A plain put would record its first conflict under the id, so each attempt
 * is a transaction with a receipt: a failed comparison records nothing, and at most one attempt of all calls commits.
 */

import { createHash } from 'node:crypto';
import { ConflictError, RingraftError, retryableWithRequestId, withUnknownOutcome } from '../../base/index.js';
import {
  type CallDeadline,
  receiptProbe,
  type TransactionRequest,
  type TransactionResult,
  updateReceiptTags,
} from '../../protocol/calls/index.js';
import type { KeyClient } from '../core/index.js';
import { unlessAborted } from './aborting.js';
import type { Changed } from './entries.js';
import { millisecondsOf, type PutOptions, timeoutAndSignalOf } from './options.js';
import type { Coding } from './transaction.js';
import { writeFlagFieldsOf } from './transaction-options.js';

/** A larger value is represented by its hash, because it would not fit into one message with its copy. */
const maxReceiptValueBytes = 16 * 1024;

const { value: valueTag, hash: hashTag } = updateReceiptTags;

const receiptOf = (value: Buffer): Buffer =>
  value.length <= maxReceiptValueBytes
    ? Buffer.concat([Buffer.of(valueTag), value])
    : Buffer.concat([Buffer.of(hashTag), createHash('sha256').update(value).digest()]);

export class IdempotentUpdate<Read, Write, Key> {
  private readonly keyBytes: Buffer;

  constructor(
    private readonly client: Pick<KeyClient, 'get' | 'exists' | 'transact' | 'errorForRepeatedRequest'>,
    private readonly coding: Coding<Read, Write, Key>,
    private readonly key: Key,
    private readonly requestId: string,
    private readonly deadline: CallDeadline,
  ) {
    this.keyBytes = coding.keyBytes(key);
  }

  /** Makes an error account for an earlier call with this request id. */
  errorOf(error: unknown): unknown {
    return retryableWithRequestId(this.client.errorForRepeatedRequest(this.requestId, error), this.requestId);
  }

  /** Returns the result of the attempt that committed, which may be an earlier one. Rejects with CONFLICT as a put does. */
  async write(value: Write, previous: Buffer | undefined, options: PutOptions<Write>): Promise<Changed<Write, Key>> {
    const { ttl, ifRevision = 0 } = options;
    const key = this.keyBytes;
    const bytes = this.coding.valueBytes(value, previous);
    const ownReceipt = receiptOf(bytes);
    const ttlMs = ttl === undefined ? undefined : millisecondsOf(ttl);
    const request = {
      if: [{ key, revision: ifRevision }],
      do: [{ op: 'put', key, value: bytes, ttlMs, ...writeFlagFieldsOf(options) }],
      receipt: { key, value: ownReceipt },
    } as const;
    const result = await this.send(request);
    const { receipt, receiptRevision: revision } = result;
    if (receipt === undefined) throw await this.conflictError();
    if (revision !== undefined && receipt.equals(ownReceipt)) return { key: this.key, value, revision };
    return this.resultFromReceipt(receipt, revision);
  }

  /** The result of an earlier call with this id, if one has committed. Nothing is written. */
  async earlierResult(): Promise<Changed<Write, Key> | undefined> {
    const request = receiptProbe({ key: this.keyBytes }, 'key');
    const { receipt, receiptRevision } = await unlessAborted(this.deadline.signal, 'no', () => this.send(request));
    return receipt === undefined ? undefined : this.resultFromReceipt(receipt, receiptRevision);
  }

  private async send(request: TransactionRequest): Promise<TransactionResult> {
    const options = { requestId: this.requestId, ...timeoutAndSignalOf(this.deadline.nextStep()) };
    return this.client.transact(this.coding.name, request, options);
  }

  /** A failed comparison does not report the key's revision, which a `ConflictError` must have. */
  private async conflictError(): Promise<ConflictError> {
    const entry = await this.client.exists(
      this.coding.name,
      this.keyBytes,
      timeoutAndSignalOf(this.deadline.nextStep()),
    );
    return new ConflictError('the key was changed after it was read; nothing was changed', entry?.revision ?? 0);
  }

  private async resultFromReceipt(receipt: Buffer, revision: number | undefined) {
    const [tag] = receipt;
    if (revision === undefined || (tag !== valueTag && tag !== hashTag)) {
      const fields = { option: 'requestId' };
      throw new RingraftError('BAD_REQUEST', 'the request id was already used for a transaction; use a new id', {
        fields,
      });
    }
    try {
      const bytes = tag === valueTag ? receipt.subarray(1) : await this.valueAt(revision);
      // The value that the earlier call wrote is known only as the codec reads it.
      return { key: this.key, value: this.coding.value(this.key, bytes) as unknown as Write, revision };
    } catch (error) {
      throw withUnknownOutcome(error, `an earlier call with this request id has written revision ${revision}`, {
        revision,
      });
    }
  }

  /** Rejects with NOT_FOUND if the key was written again and the bucket does not retain this version. */
  private async valueAt(revision: number): Promise<Buffer> {
    const readOptions = {
      revision,
      consistency: 'linearizable',
      available: false,
      ...timeoutAndSignalOf(this.deadline.nextStep()),
    } as const;
    const entry = await this.client.get(this.coding.name, this.keyBytes, readOptions);
    if (entry === undefined) throw new RingraftError('NOT_FOUND', 'its value is no longer stored');
    return entry.value;
  }
}
