/**
 * Encodes the response to a transaction, which must fit into one message.
 *
 * Invariant: a transaction that wrote never gets an error because its response is too large. The deciding shard refuses
 * it before the commit if its values exceed `maxJsonBytes`. If the shard could not check that, the response omits
 * values.
 */
import { isRingraftError, RingraftError } from '../../../base/index.js';
import type { TransactionOutcome, TransactionRequest, TransactionResult } from '../../../protocol/calls/index.js';
import { encodePublicResponse } from '../../../protocol/wire/index.js';
import { omitUndefined } from '../requests/options.js';
import {
  type EncodedResponse,
  encodeJson,
  errorFields,
  headerBytes,
  headersOf,
  jsonFields,
  type ResponseFields,
  type WireForm,
} from '../responses/response.js';

/** The maximum size of one result in JSON, apart from its key and value. */
const maxResultBytes = 96;
const envelopeBytes = '{"succeeded":false,"results":[]}'.length;

const isWrite = ({ op }: { readonly op: string }): boolean => op !== 'get';

const spaceForValues = (resultCount: number, maxPayloadBytes: number): number =>
  maxPayloadBytes - headerBytes(headersOf('json')) - envelopeBytes - resultCount * maxResultBytes;

/**
 * The limit on the JSON size of the values read, or 0 if none is needed. A protobuf response is no larger than the
 * shard's own.
 */
export function maxJsonBytesOf(request: TransactionRequest, form: WireForm, maxPayloadBytes: number): number {
  const { do: successOps = [], else: failureOps = [] } = request;
  const readsAndWrites = [successOps, failureOps].some((branch) => branch.some(isWrite) && !branch.every(isWrite));
  if (form !== 'json' || !readsAndWrites) return 0;
  return Math.max(1, spaceForValues(Math.max(successOps.length, failureOps.length), maxPayloadBytes));
}

const toResponseFields = ({
  key,
  found,
  value,
  revision,
  number,
  bytes,
  expiresAtMs,
  maybeStale: stale,
}: TransactionOutcome): ResponseFields =>
  omitUndefined<ResponseFields>({ key, value, number, bytes, found, revision, expiresAtMs, stale });

const asJson = (succeeded: boolean, results: readonly object[]): Buffer =>
  Buffer.from(JSON.stringify({ succeeded, results }));

/**
 * Includes the values that fit in their usual form, in order, and then those that fit as base64. Each of the rest is
 * replaced by its length and `valueOmitted`.
 */
function withValuesThatFit(results: readonly ResponseFields[], maxPayloadBytes: number): readonly object[] {
  let freeBytes = spaceForValues(results.length, maxPayloadBytes);
  const takeIfFits = (valueField: object): object | undefined => {
    const bytes = Buffer.byteLength(JSON.stringify(valueField));
    if (bytes > freeBytes) return undefined;
    freeBytes -= bytes;
    return valueField;
  };
  const usualFields = results.map(({ value }) => value && takeIfFits(jsonFields({ value })));
  return results.map(({ value, ...metadata }, index) => {
    if (value === undefined) return jsonFields(metadata);
    const valueField = usualFields[index] ?? takeIfFits({ valueB64: value.toString('base64') });
    if (valueField !== undefined) return { ...valueField, ...jsonFields(metadata) };
    return { ...jsonFields({ ...metadata, bytes: value.length }), valueOmitted: true };
  });
}

/** Throws TOO_LARGE only for a transaction that wrote nothing. `takesMemorySession` is told only in protobuf. */
export function transactionResponse(
  form: WireForm,
  outcome: TransactionResult,
  maxPayloadBytes: number,
  takesMemorySession: true | null = null,
): EncodedResponse {
  const { succeeded, results, receipt, receiptRevision } = outcome;
  const headers = headersOf(form);
  const encode = (fields: readonly ResponseFields[]): Buffer =>
    form === 'protobuf'
      ? encodePublicResponse('KvTransactionAnswer', { succeeded, results: fields, takesMemorySession })
      : asJson(succeeded, fields.map(jsonFields));
  // This always fits, because the receipt came in a request that was larger than this response.
  if (receipt !== undefined)
    return {
      payload: encodePublicResponse('KvTransactionAnswer', { succeeded, receipt, receiptRevision, takesMemorySession }),
      headers,
    };
  const maxBytes = maxPayloadBytes - headerBytes(headers);
  const fields = results.map(toResponseFields);
  const fullPayload = encode(fields);
  if (fullPayload.length <= maxBytes) return { payload: fullPayload, headers };
  if (!results.some(isWrite)) {
    const payload =
      form === 'protobuf' ? fullPayload : encodeJson({ succeeded, results: fields.map(jsonFields) }, maxBytes);
    if (payload.length <= maxBytes) return { payload, headers };
    const message = `the values that the transaction reads exceed the message limit of ${maxPayloadBytes} bytes, so nothing was changed; read fewer keys`;
    throw new RingraftError('TOO_LARGE', message);
  }
  // The keys can be dropped, because the order of the results identifies them.
  const fieldsWithoutKeys = fields.map(({ key: _key, ...rest }) => rest);
  const shortPayload = encode(fieldsWithoutKeys);
  if (shortPayload.length <= maxBytes || form === 'protobuf') return { payload: shortPayload, headers };
  return { payload: asJson(succeeded, withValuesThatFit(fieldsWithoutKeys, maxPayloadBytes)), headers };
}

/** The maximum size of the tag and length before an item of a repeated protobuf field. */
export const itemOverheadBytes = 6;

export const transactionErrorPayload = (error: RingraftError): Buffer =>
  encodePublicResponse('KvTransactionAnswer', { error: errorFields(error) });

/** Includes the responses that fit. The client gets the others by repeating their request ids. */
export function transactionBatchResponse(
  outcomes: readonly PromiseSettledResult<EncodedResponse>[],
  maxPayloadBytes: number,
): EncodedResponse {
  const headers = headersOf('protobuf');
  const batch: Buffer[] = [];
  let freeBytes = maxPayloadBytes - headerBytes(headers);
  for (const outcome of outcomes) {
    if (outcome.status === 'rejected' && !isRingraftError(outcome.reason)) throw outcome.reason;
    const payload = outcome.status === 'fulfilled' ? outcome.value.payload : transactionErrorPayload(outcome.reason);
    freeBytes -= payload.length + itemOverheadBytes;
    if (freeBytes < 0) break;
    batch.push(payload);
  }
  return { payload: encodePublicResponse('KvTransactionAnswer', { batch }), headers };
}
