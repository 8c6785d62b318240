/**
 * Reads the fields of a request in the raw form: the key from the subject, one field from the body, and the rest from
 * headers.
 */
import { headersByField } from '../../../protocol/operations/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import { badRequest, checkedInteger, fromBase64, parsedJson, quoted, type RequestFieldReader } from './fields.js';
import { JsonBody } from './json-body.js';
import { keyInSubject, prefixInSubject } from './subject-key.js';

/**
 * The replacement character, which the NATS client substitutes for invalid UTF-8. The original bytes are lost, so
 * different keys would become one.
 */
const replacementCharacter = '\ufffd';

/** The fields that the subject and the body carry for an endpoint. */
export type RawShape = {
  /** The field that follows the bucket in the subject. */
  readonly subject: 'key' | 'prefix';
  /** The field that the body carries; undefined if the endpoint takes no body. */
  readonly body: 'value' | 'by' | 'member' | 'changes' | 'where' | undefined;
};

export class RawRequest implements RequestFieldReader {
  private readonly consumedHeaders = new Set<string>();
  private readonly headers: Readonly<Record<string, string>>;
  private readonly subjectKeyOrPrefix: Buffer;
  private isBodyRead = false;

  constructor(
    private readonly shape: RawShape,
    subjectRest: string,
    private readonly message: BusMessage,
  ) {
    this.headers = message.headers ?? {};
    const parseSubject = shape.subject === 'key' ? keyInSubject : prefixInSubject;
    this.subjectKeyOrPrefix = parseSubject(subjectRest, message.subject);
  }

  nameOf(name: string): string {
    return `header ${headersByField.get(name) ?? name}`;
  }

  private readHeader(header: string): string | undefined {
    this.consumedHeaders.add(header);
    const text = Object.hasOwn(this.headers, header) ? this.headers[header] : undefined;
    if (text?.includes(replacementCharacter))
      throw badRequest(
        `header ${header} is not valid UTF-8; send binary data as base64 in ${header}-B64, if that header exists`,
      );
    return text;
  }

  private headerForField(name: string): string | undefined {
    const header = headersByField.get(name);
    return header === undefined ? undefined : this.readHeader(header);
  }

  string(name: string): string | undefined {
    return this.headerForField(name);
  }

  boolean(name: string): boolean | undefined {
    const text = this.headerForField(name);
    if (text === undefined || text === 'true') return text === undefined ? undefined : true;
    if (text === 'false') return false;
    throw badRequest(`${this.nameOf(name)} must be true or false`);
  }

  integer(name: string, min: number): number | undefined {
    const { payload } = this.message;
    const header = this.headerForField(name);
    const isBody = this.shape.body === name && payload.length > 0;
    this.isBodyRead ||= isBody;
    if (isBody && header !== undefined) throw badRequest(`${this.nameOf(name)} cannot be combined with a body`);
    const text = isBody ? payload.toString('latin1').trim() : header;
    if (text === undefined) return undefined;
    return checkedInteger(this, name, /^-?\d{1,16}$/.test(text) ? Number(text) : Number.NaN, min);
  }

  bytes(name: string): Buffer | undefined {
    if (name === this.shape.subject) return this.subjectKeyOrPrefix;
    if (name === this.shape.body) {
      this.isBodyRead = true;
      return this.message.payload;
    }
    const header = headersByField.get(name);
    if (header === undefined) return undefined;
    const text = this.readHeader(header);
    const base64 = this.readHeader(`${header}-B64`);
    if (text !== undefined && base64 !== undefined) throw badRequest(`${header} cannot be combined with ${header}-B64`);
    if (base64 !== undefined) return fromBase64(base64, `header ${header}-B64`);
    return text === undefined ? undefined : Buffer.from(text);
  }

  json(name: string): unknown {
    const text = name === this.shape.body ? this.bytes(name)?.toString() : this.headerForField(name);
    return text === undefined ? undefined : parsedJson(text, name === this.shape.body ? 'the body' : this.nameOf(name));
  }

  list(name: string): readonly (() => RequestFieldReader)[] | undefined {
    if (name !== this.shape.body) return undefined;
    this.isBodyRead = true;
    return JsonBody.parseList(this.message.payload, name);
  }

  /** Finds an unread `Kv-` header. Other headers, such as those for tracing, are ignored. */
  private firstUnreadHeader(): string | undefined {
    return Object.keys(this.headers).find((header) => !this.consumedHeaders.has(header) && /^kv-/i.test(header));
  }

  hasUnreadFields(): boolean {
    return this.firstUnreadHeader() !== undefined;
  }

  /** Refuses `Kv-` headers that are misspelt or do not apply to this operation. */
  finish(): void {
    const header = this.firstUnreadHeader();
    if (header !== undefined) {
      throw badRequest(`unknown header ${quoted(header)}; valid headers: ${[...this.consumedHeaders].join(', ')}`);
    }
    if (this.message.payload.length > 0 && !this.isBodyRead) {
      throw badRequest('the body must be empty for this operation when the key is in the subject');
    }
  }
}
