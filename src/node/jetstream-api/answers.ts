/** Encodes responses for JetStream clients: as JSON, or as a value with its metadata in headers (direct get). */
import { emptyBytes } from '../../base/index.js';
import type { BusHeaders, MessageStatus } from '../../protocol/transport/index.js';
import { ringraftHeader } from '../../protocol/wire/index.js';
import { noMessage, type Refusal } from './errors.js';
import type { Found } from './reads.js';
import { timeOf } from './streams.js';

export type Answer = {
  readonly payload: Buffer;
  readonly headers: BusHeaders;
  readonly status?: MessageStatus;
  /** The description of the error in a JSON body. */
  readonly failure?: string | undefined;
  /** The messages of a batch, which this one ends. */
  readonly preceding?: readonly Answer[];
};

const typeRoot = 'io.nats.jetstream.api.v1.';
const longestDescription = 512;

/** The `type` field of a response. `operation` is the part of the subject that names it, such as `STREAM.INFO`. */
const typeOf = (operation: string): string => {
  const words = operation === 'INFO' ? 'account_info' : operation.toLowerCase().replaceAll('.', '_');
  return `${typeRoot}${words}_response`;
};

export const jsonAnswer = (body: object): Answer => ({
  payload: Buffer.from(JSON.stringify(body)),
  headers: {},
  failure: (body as Partial<Refusal>).error?.description,
});

/** The responses to these operations have the fields of a page even if they list nothing, or report an error. */
const pagedPattern = /^STREAM\.INFO$|\.(?:NAMES|LIST)$/;
const noPage = { total: 0, offset: 0, limit: 0 };

export const apiAnswer = (operation: string, body: object): Answer => ({
  ...jsonAnswer({ type: typeOf(operation), ...(pagedPattern.test(operation) && noPage), ...body }),
  ...(operation === 'STREAM.INFO' && { headers: { [ringraftHeader]: 'true' } }),
});

export const messageAnswer = (operation: string, found: Found | Refusal, hasHeaders: boolean): Answer => {
  if ('error' in found) return apiAnswer(operation, found);
  const { subject, revision: seq, value, writtenAtMs, headers = {} } = found;
  const lines = Object.entries(hasHeaders ? headers : {}).map(([name, text]) => `${name}: ${text}\r\n`);
  const hdrs = lines.length === 0 ? undefined : Buffer.from(`NATS/1.0\r\n${lines.join('')}\r\n`).toString('base64');
  const message = { subject, seq, hdrs, data: value.toString('base64') || undefined, time: timeOf(writtenAtMs) };
  return apiAnswer(operation, { message });
};

/** The description of a status must be one line of ASCII, like any header. */
export const statusLineOf = (text: string): string =>
  text.replaceAll(/[^\x20-\x7e]+/g, ' ').slice(0, longestDescription);

export const statusAnswer = (code: number, description: string): Answer => ({
  payload: emptyBytes,
  headers: {},
  status: { code, description: statusLineOf(description) },
});

/** Clients take status 404 to mean a missing key, so no other error may use it. */
export function directAnswer(stream: string, found: Found | Refusal): Answer {
  if (found === noMessage) {
    return { payload: emptyBytes, headers: {}, status: { code: 404, description: 'Message Not Found' } };
  }
  if ('error' in found) {
    const { code, description } = found.error;
    return statusAnswer(code === 404 ? 400 : code, description);
  }
  const { subject, revision, value, writtenAtMs } = found;
  const headers = {
    ...found.headers,
    'Nats-Stream': stream,
    'Nats-Subject': subject,
    'Nats-Sequence': String(revision),
    'Nats-Time-Stamp': timeOf(writtenAtMs),
  };
  return { payload: value, headers };
}
