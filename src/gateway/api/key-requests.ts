/** A request with one operation on one key: how it is parsed, and how its result is encoded. */
import { type Clock, emptyBytes, RingraftError, supports, utf8Bytes } from '../../base/index.js';
import { noOptions } from '../../protocol/calls/index.js';
import { keepsLifetimesHeader } from '../../protocol/operations/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import {
  callOrderHeader,
  keepsOrderHeader,
  type OperationResult,
  orderedHeader,
  parseSession,
  requestHeaders,
  sessionsHeader,
  validateSubjectSuffix,
} from '../../protocol/wire/index.js';
import { applyCallOrderHeader, applySession } from './batches/batch-items.js';
import type { ApiEndpoint, PreparedRequest, RequestContext } from './endpoint.js';
import { parseMarkerOptions, runMarkerAwareRequest } from './marked-keys.js';
import { type KeyOperationHandler, keyOperations, type ParsedOperation, parsedOperation } from './operations.js';
import type { RequestFieldReader } from './requests/fields.js';
import type { SubjectTarget } from './requests/request.js';
import { BucketSession } from './requests/session.js';
import { checkLeaseOfSubjectKey } from './requests/subject-lease.js';
import {
  type EncodedResponse,
  keyResponse,
  maxJsonBytesPerByte,
  maxOldValueBytesIn,
  responseOverheadBytes,
  trimVersionsToFit,
  type WireForm,
} from './responses/response.js';

/**
 * The fast path: `get`, `put` and `del` with the key in the subject and no headers but those of their order and session
 * need no field reader. Returns undefined for anything else, and for an invalid request, so a caller cannot tell.
 */
export function preparePlainRequest(
  { name }: ApiEndpoint,
  { bucket, key }: SubjectTarget,
  { payload, headers, hasBadHeaders }: BusMessage,
): PreparedRequest | undefined {
  if (name !== 'put' && !((name === 'get' || name === 'del') && payload.length === 0)) return undefined;
  if (hasBadHeaders === true || key === undefined || validateSubjectSuffix(key) !== undefined) return undefined;
  for (const header in headers) if (header !== callOrderHeader && header !== requestHeaders.session) return undefined;
  const operation = keyOperations.get(name) as KeyOperationHandler;
  const parsed = parsedOperation(operation, utf8Bytes(key), name === 'put' ? payload : emptyBytes, noOptions);
  const sessionText = headers?.[requestHeaders.session];
  try {
    const session = sessionText === undefined ? undefined : new BucketSession(parseSession(sessionText, 1), bucket);
    return prepareOperation(parsed, headers, session);
  } catch (error) {
    if (!(error instanceof RingraftError)) throw error;
    return undefined;
  }
}

function prepareOperation(
  parsed: ParsedOperation,
  headers: BusMessage['headers'],
  session: BucketSession | undefined,
): Required<PreparedRequest> {
  if (headers !== undefined) applyCallOrderHeader([parsed], headers);
  const hasSession = session !== undefined && !parsed.operation.isRead;
  if (hasSession) applySession(parsed, session);
  return { weight: 1, hasSession, parsed };
}

export function prepareKeyRequest(
  operation: KeyOperationHandler,
  fields: RequestFieldReader,
  bucket: string,
  form: WireForm,
  headers: BusMessage['headers'],
): PreparedRequest {
  const session = BucketSession.read(fields, bucket);
  const parsed = operation.parse(fields);
  fields.finish();
  if (form === 'raw') checkLeaseOfSubjectKey(parsed.key, parsed.options);
  const prepared = prepareOperation(parsed, headers, session);
  const marking = parseMarkerOptions(headers, parsed, fields, form);
  if (operation.name === 'get' && headers?.[keepsLifetimesHeader] !== undefined) {
    const run = (context: RequestContext) => withBucketTraits(context, bucket, { payload: emptyBytes, headers: {} });
    return { weight: 1, hasSession: false, run };
  }
  const describesBucket = operation.name === 'exists' && form === 'raw';
  if (marking === undefined && !describesBucket && !operation.returnsOldValue) return prepared;
  const run = async (context: RequestContext): Promise<EncodedResponse> => {
    const { router, clock, maxPayloadBytes } = context;
    if (operation.returnsOldValue)
      parsed.options.maxOldValueBytes = maxOldValueBytesIn(freeBytesOf(parsed, maxPayloadBytes), form);
    const result = await new Promise<OperationResult>((onResult, onError) =>
      router.forwarded.execute(bucket, parsed, { onResult, onError }),
    );
    const response = encodeKeyResult(parsed, result, form, clock, maxPayloadBytes);
    if (response instanceof RingraftError) throw response;
    return describesBucket ? withBucketTraits(context, bucket, response) : response;
  };
  return {
    weight: 1,
    hasSession: prepared.hasSession,
    run: marking === undefined ? run : (context) => runMarkerAwareRequest(context, bucket, parsed, marking, run),
  };
}

async function withBucketTraits(
  { router }: RequestContext,
  bucket: string,
  { payload, headers }: EncodedResponse,
): Promise<EncodedResponse> {
  const { ordered, merging } = await router.bucketNamed(bucket);
  const traitHeaders = {
    ...(ordered && { [orderedHeader]: 'true' }),
    ...(merging === undefined && { [keepsOrderHeader]: 'true', [sessionsHeader]: 'true' }),
    ...(supports(router.featureLevel, 'keptLifetimes') && { [keepsLifetimesHeader]: 'true' }),
  };
  return { payload, headers: { ...headers, ...traitHeaders } };
}

const freeBytesOf = ({ key }: ParsedOperation, maxPayloadBytes: number): number =>
  maxPayloadBytes - responseOverheadBytes - maxJsonBytesPerByte * key.length;

export function encodeKeyResult(
  parsed: ParsedOperation,
  result: OperationResult,
  form: WireForm,
  clock: Clock,
  maxPayloadBytes: number,
): EncodedResponse | RingraftError {
  const { operation, key } = parsed;
  const outcome = operation.outcomeOf(result, clock);
  if (outcome instanceof RingraftError) return outcome;
  const fields = trimVersionsToFit(outcome, form, freeBytesOf(parsed, maxPayloadBytes));
  return keyResponse(form, form === 'raw' ? fields : { key, ...fields }, operation.answerBody, maxPayloadBytes);
}
