/** One page of a scan, with a protobuf body or with the tokens that all its keys begin with in the subject. */
import { isUtf8 } from 'node:buffer';
import { asBuffer, bytesOfShown, emptyBytes, RingraftError } from '../../base/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import {
  encodePublicRequest,
  requestHeaders,
  type ScanPair,
  scanWeight,
  unfitForSubject,
} from '../../protocol/wire/index.js';
import type { ScanBounds } from '../direct/index.js';
import { bytesIn, decodeAnswer, errorIn, errorOf, parseObject, senseless } from './answers.js';
import { FormChoice } from './forms.js';
import { isProtobuf, type Place, protobufHeaders } from './key-question.js';
import type { Outgoing, Question } from './question.js';

export type PageRequest = {
  readonly bounds: ScanBounds;
  /** What all keys of the scan begin with. */
  readonly prefix: Buffer;
  readonly reverse: boolean;
  readonly keysOnly: boolean;
  readonly limit: number;
  readonly consistency: 'linearizable' | 'one' | undefined;
  readonly available: boolean | undefined;
};

export type Page = {
  readonly pairs: ScanPair[];
  /** Where the next page begins; undefined: there is none. */
  readonly resumeAfter: Buffer | undefined;
  readonly level: 'linearizable' | 'one';
};

/** A longer prefix is as good in headers. */
const maxTokenBytes = 2000;

/** The whole tokens at the beginning of a prefix that can stand in a subject, each with the dot behind it. */
export function tokensOf(prefix: Buffer): string {
  const end = prefix.subarray(0, maxTokenBytes).lastIndexOf('.');
  const whole = prefix.subarray(0, end + 1);
  if (!isUtf8(whole)) return tokensOf(whole.subarray(0, end));
  let tokens = '';
  for (const token of whole.toString().split('.').slice(0, -1)) {
    if (unfitForSubject(token) !== undefined) break;
    tokens += `${token}.`;
  }
  return tokens;
}

export class ScanQuestion implements Question<Page> {
  readonly isWrite = false;
  readonly isRepeatable = true;
  readonly weight: number;
  readonly patience = 4;
  private readonly subject: string;
  private readonly form: FormChoice;

  constructor(
    private readonly place: Place,
    private readonly asked: PageRequest,
  ) {
    const { prefix, bucket, forms } = place;
    this.weight = scanWeight(asked.limit);
    this.subject = `${prefix}.scan.${bucket}`;
    this.form = new FormChoice(forms, bucket, this.subject);
  }

  message(timeoutMs: number): Outgoing {
    const { bounds, prefix, reverse, keysOnly, limit, consistency, available } = this.asked;
    const { gte, lt } = bounds;
    if (!this.form.isInSubject) {
      const options = { reverse, keysOnly, limit, timeoutMs, consistency: consistency ?? null };
      const fields = { ...options, available: available ?? null, gte, lt: lt ?? null };
      return {
        subject: this.subject,
        payload: encodePublicRequest('KvScanRequest', fields),
        headers: protobufHeaders,
      };
    }
    const headers: Record<string, string> = {
      [requestHeaders.timeoutMs]: String(timeoutMs),
      [requestHeaders.limit]: String(limit),
      [requestHeaders.reverse]: String(reverse),
      [requestHeaders.keysOnly]: String(keysOnly),
    };
    if (consistency !== undefined) headers[requestHeaders.consistency] = consistency;
    if (available !== undefined) headers[requestHeaders.available] = String(available);
    if (gte.length > 0) headers[`${requestHeaders.gte}-B64`] = gte.toString('base64');
    if (lt !== undefined) headers[`${requestHeaders.lt}-B64`] = lt.toString('base64');
    return { subject: `${this.subject}.${tokensOf(prefix)}>`, payload: emptyBytes, headers };
  }

  read(message: BusMessage): Page {
    return readPage(message, this.subject, this.place.bucket);
  }

  tryOtherForm(): boolean {
    return this.form.tryOther(true);
  }
}

/** Throws the error that the answer is. */
export function readPage(message: BusMessage, subject: string, bucket: string): Page {
  const hasProtobuf = isProtobuf(message);
  const error = hasProtobuf ? undefined : errorIn(message);
  if (error !== undefined) throw errorOf(error, bucket);
  const answer = hasProtobuf ? decodeAnswer('KvScanAnswer', message, subject, false) : jsonPage(message, subject);
  if (answer.error) throw errorOf(answer.error, bucket);
  const pairs = (answer.items ?? []).map(({ key, value, revision, siblings }) => ({
    key: key ? asBuffer(key) : emptyBytes,
    value: value ? asBuffer(value) : emptyBytes,
    revision: revision ?? 0,
    expiresAtMs: 0,
    beside: siblings?.length ? besideOf(siblings.map(asBuffer)) : null,
  }));
  const { resumeAfter } = answer;
  // Without it the scan would begin anew, for ever.
  if (answer.more && !resumeAfter) throw senseless(subject, 'it does not tell where to go on', false);
  return {
    pairs,
    resumeAfter: answer.more && resumeAfter ? asBuffer(resumeAfter) : undefined,
    level: answer.consistency === 'one' ? 'one' : 'linearizable',
  };
}

/** `siblings`: all values of a key, the first of which is told as its value. */
export const besideOf = (siblings: readonly Buffer[] | undefined): NonNullable<ScanPair['beside']> | null =>
  siblings === undefined ? null : { values: siblings.slice(1) };

type JsonItem = Readonly<Record<string, unknown>>;

function jsonPage(message: BusMessage, subject: string): ReturnType<typeof decodeAnswer<'KvScanAnswer'>> {
  const page = parseObject(message.payload);
  if (page === undefined || !Array.isArray(page.items)) throw senseless(subject, 'it is no page of a scan', false);
  const items = page.items.map((item: unknown) => {
    const fields = (typeof item === 'object' && item !== null ? item : {}) as JsonItem;
    const key = bytesIn(fields, 'key');
    if (key === undefined) throw senseless(subject, 'an item has no key', false);
    const read = { key, value: bytesIn(fields, 'value') ?? null, revision: Number(fields.revision ?? 0) };
    return Array.isArray(fields.siblings)
      ? { ...read, siblings: fields.siblings.map((each) => bytesOfShown(each) ?? emptyBytes) }
      : read;
  });
  return {
    items,
    more: page.more === true,
    resumeAfter: bytesIn(page, 'resumeAfter') ?? null,
    consistency: typeof page.consistency === 'string' ? page.consistency : null,
  };
}

/** What NATS says of a list that this user may not have, with what it may. */
export const deniedList = (error: RingraftError): RingraftError =>
  new RingraftError(
    'DENIED',
    `${error.message}; who is limited to keys lists them by a prefix of whole tokens, such as "web."`,
    { fields: error.fields, cause: error },
  );
