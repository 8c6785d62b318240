/** Encodes responses for JetStream clients: as JSON, or as a value with its metadata in headers (direct get). */
import { emptyBytes } from '../../base/index.js';
import type { BusHeaders, MessageStatus } from '../../protocol/transport/index.js';
import { ringraftHeader } from '../../protocol/wire/index.js';
import { type JetStreamRefusal, messageNotFound } from './errors.js';
import type { FoundMessage } from './reads.js';
import { formatTime } from './streams.js';

export type JetStreamResponse = {
  readonly payload: Buffer;
  readonly headers: BusHeaders;
  readonly status?: MessageStatus;
  /** The error in a JSON body. */
  readonly bodyError?: JetStreamRefusal['error'] | undefined;
  /** The messages of a batch, which this one ends. */
  readonly precedingMessages?: readonly JetStreamResponse[];
};

const typePrefix = 'io.nats.jetstream.api.v1.';
const maxDescriptionLength = 512;

/** The `type` field of a response. `operation` is the part of the subject that names it, such as `STREAM.INFO`. */
const responseTypeOf = (operation: string): string => {
  const typeName = operation === 'INFO' ? 'account_info' : operation.toLowerCase().replaceAll('.', '_');
  return `${typePrefix}${typeName}_response`;
};

export const jsonResponse = (body: object): JetStreamResponse => ({
  payload: Buffer.from(JSON.stringify(body)),
  headers: {},
  bodyError: (body as Partial<JetStreamRefusal>).error,
});

/** These errors report the state of the data: no such message or consumer, a wrong last sequence, an existing stream. */
const outcomeErrorCodes: readonly number[] = [10037, 10014, 10071, 10164, 10058];

/** See `isRequestFailure`. It does not apply to the statuses with which pull requests end. */
export const reportsFailure = ({ bodyError, status }: JetStreamResponse): boolean =>
  bodyError === undefined
    ? status !== undefined && status.code >= 400 && status.code !== 404
    : !outcomeErrorCodes.includes(bodyError.err_code);

/** The responses to these operations have the fields of a page even if they list nothing, or report an error. */
const pagedPattern = /^STREAM\.INFO$|\.(?:NAMES|LIST)$/;
const emptyPageFields = { total: 0, offset: 0, limit: 0 };

export const apiResponse = (operation: string, body: object): JetStreamResponse => ({
  ...jsonResponse({ type: responseTypeOf(operation), ...(pagedPattern.test(operation) && emptyPageFields), ...body }),
  ...(operation === 'STREAM.INFO' && { headers: { [ringraftHeader]: 'true' } }),
});

export const messageResponse = (
  operation: string,
  result: FoundMessage | JetStreamRefusal,
  hasHeaders: boolean,
): JetStreamResponse => {
  if ('error' in result) return apiResponse(operation, result);
  const { subject, revision: seq, value, writtenAtMs, headers = {} } = result;
  const lines = Object.entries(hasHeaders ? headers : {}).map(([name, text]) => `${name}: ${text}\r\n`);
  const hdrs = lines.length === 0 ? undefined : Buffer.from(`NATS/1.0\r\n${lines.join('')}\r\n`).toString('base64');
  const message = { subject, seq, hdrs, data: value.toString('base64') || undefined, time: formatTime(writtenAtMs) };
  return apiResponse(operation, { message });
};

/** The description of a status must be one line of ASCII, like any header. */
export const statusLineOf = (text: string): string =>
  text.replaceAll(/[^\x20-\x7e]+/g, ' ').slice(0, maxDescriptionLength);

export const statusResponse = (code: number, description: string): JetStreamResponse => ({
  payload: emptyBytes,
  headers: {},
  status: { code, description: statusLineOf(description) },
});

/** Clients take status 404 to mean a missing key, so no other error may use it. */
export function directGetResponse(stream: string, result: FoundMessage | JetStreamRefusal): JetStreamResponse {
  if (result === messageNotFound) {
    return { payload: emptyBytes, headers: {}, status: { code: 404, description: 'Message Not Found' } };
  }
  if ('error' in result) {
    const { code, description } = result.error;
    return statusResponse(code === 404 ? 400 : code, description);
  }
  const { subject, revision, value, writtenAtMs } = result;
  const headers = {
    ...result.headers,
    'Nats-Stream': stream,
    'Nats-Subject': subject,
    'Nats-Sequence': String(revision),
    'Nats-Time-Stamp': formatTime(writtenAtMs),
  };
  return { payload: value, headers };
}
