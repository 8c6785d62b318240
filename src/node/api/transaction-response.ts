/**
 * Encodes the response to a transaction, which must fit into one message.
 *
 * Invariant: a transaction that wrote never gets an error because its response is too large. The deciding shard refuses
 * it before the commit if its values exceed `maxJsonBytes`. If the shard could not check that, the response omits
 * values.
 */
import { isRingraftError, RingraftError } from '../../base/index.js';
import type { TransactionOutcome, TransactionRequest, TransactionResult } from '../../client/core/index.js';
import { encodePublicAnswer } from '../../protocol/wire/index.js';
import { defined } from './options.js';
import {
  type Answer,
  type AnswerFields,
  errorFields,
  type Form,
  headerBytes,
  headersOf,
  jsonFields,
} from './response.js';

/** The maximum size of one result in JSON, apart from its key and value. */
const maxResultBytes = 96;
const envelopeBytes = '{"succeeded":false,"results":[]}'.length;

const isWrite = ({ op }: { readonly op: string }): boolean => op !== 'get';

const spaceForValues = (results: number, maxPayloadBytes: number): number =>
  maxPayloadBytes - headerBytes(headersOf('json')) - envelopeBytes - results * maxResultBytes;

/**
 * The limit on the JSON size of the values read, or 0 if none is needed. A protobuf response is no larger than the
 * shard's own.
 */
export function maxJsonBytesOf(request: TransactionRequest, form: Form, maxPayloadBytes: number): number {
  const { do: first = [], else: second = [] } = request;
  const readsAndWrites = [first, second].some((branch) => branch.some(isWrite) && !branch.every(isWrite));
  if (form !== 'json' || !readsAndWrites) return 0;
  return Math.max(1, spaceForValues(Math.max(first.length, second.length), maxPayloadBytes));
}

const shown = ({ key, found, value, revision, number, bytes, expiresAtMs }: TransactionOutcome): AnswerFields =>
  defined<AnswerFields>({ key, value, number, bytes, found, revision, expiresAtMs });

const asJson = (succeeded: boolean, results: readonly object[]): Buffer =>
  Buffer.from(JSON.stringify({ succeeded, results }));

const encode = (form: Form, succeeded: boolean, results: readonly AnswerFields[]): Buffer =>
  form === 'protobuf'
    ? encodePublicAnswer('KvTransactionAnswer', { succeeded, results })
    : asJson(succeeded, results.map(jsonFields));

/** Includes the values that fit, in order. Each of the rest is replaced by its length and `valueOmitted`. */
function withValuesThatFit(results: readonly AnswerFields[], maxPayloadBytes: number): readonly object[] {
  let freeBytes = spaceForValues(results.length, maxPayloadBytes);
  return results.map(({ value, ...facts }) => {
    if (value === undefined) return jsonFields(facts);
    const bytes = Buffer.byteLength(JSON.stringify(jsonFields({ value })));
    if (bytes > freeBytes) return { ...jsonFields({ ...facts, bytes: value.length }), valueOmitted: true };
    freeBytes -= bytes;
    return jsonFields({ value, ...facts });
  });
}

/** Throws TOO_LARGE only for a transaction that wrote nothing. */
export function transactionAnswer(form: Form, done: TransactionResult, maxPayloadBytes: number): Answer {
  const { succeeded, results, receipt, receiptRevision } = done;
  const headers = headersOf(form);
  // This always fits, because the receipt came in a request that was larger than this response.
  if (receipt !== undefined)
    return { payload: encodePublicAnswer('KvTransactionAnswer', { succeeded, receipt, receiptRevision }), headers };
  const fits = (payload: Buffer): boolean => payload.length + headerBytes(headers) <= maxPayloadBytes;
  const fields = results.map(shown);
  const whole = encode(form, succeeded, fields);
  if (fits(whole)) return { payload: whole, headers };
  if (!results.some(isWrite)) {
    const message = `the values that the transaction reads exceed the message limit of ${maxPayloadBytes} bytes, so nothing was changed; read fewer keys`;
    throw new RingraftError('TOO_LARGE', message);
  }
  // The keys can be dropped, because the order of the results identifies them.
  const keyless = fields.map(({ key: _key, ...rest }) => rest);
  const short = encode(form, succeeded, keyless);
  if (fits(short) || form === 'protobuf') return { payload: short, headers };
  return { payload: asJson(succeeded, withValuesThatFit(keyless, maxPayloadBytes)), headers };
}

/** The maximum size of the tag and length before an item of a repeated protobuf field. */
const itemOverheadBytes = 6;

/** Includes the responses that fit. The client gets the others by repeating their request ids. */
export function batchAnswer(outcomes: readonly PromiseSettledResult<Answer>[], maxPayloadBytes: number): Answer {
  const headers = headersOf('protobuf');
  const batch: Buffer[] = [];
  let freeBytes = maxPayloadBytes - headerBytes(headers);
  for (const outcome of outcomes) {
    if (outcome.status === 'rejected' && !isRingraftError(outcome.reason)) throw outcome.reason;
    const payload =
      outcome.status === 'fulfilled'
        ? outcome.value.payload
        : encodePublicAnswer('KvTransactionAnswer', { error: errorFields(outcome.reason) });
    freeBytes -= payload.length + itemOverheadBytes;
    if (freeBytes < 0) break;
    batch.push(payload);
  }
  return { payload: encodePublicAnswer('KvTransactionAnswer', { batch }), headers };
}
