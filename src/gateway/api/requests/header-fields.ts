/**
 * Adds the options in the headers of a request to the fields of its body, in every form.
 *
 * Invariant: a header that asks for something is read, refused, or cannot change the result.
 */
import { parseMessageTtl } from '../../../base/index.js';
import { headersByField } from '../../../protocol/operations/index.js';
import type { BusHeaders } from '../../../protocol/transport/index.js';
import { maxTtlMs } from '../../../protocol/wire/index.js';
import { badRequest, checkedInteger, fromBase64, integerIn, quoted, type RequestFieldReader } from './fields.js';
import { deletes, isRedundantHeader, mayStayUnread, type RequestParts } from './redundant-headers.js';

/**
 * The replacement character, which the NATS client substitutes for invalid UTF-8. The original bytes are lost, so
 * different keys would become one.
 */
const replacementCharacter = '\ufffd';

const ownHeaderPattern = /^kv-/i;
/**
 * The headers that nats-server acts on when a stream stores a message (server/stream.go). `KV-Operation` has our prefix.
 * `Nats-Msg-Id` is left out: a bridge may forward one id on several different writes, and none of them may be lost.
 */
const jetStreamHeaderPattern = /^nats-(expected-|batch-|schedule($|-(?!next$))|(ttl|rollup|incr)$)/i;
const rollupPattern = /^nats-rollup$/i;
const ttlPattern = /^nats-ttl$/i;
/** A stream adds this header to a message that it republishes, and leaves the publisher's headers on it. */
const republishedHeader = 'Nats-Stream';

/**
 * Whether the header asks something of a write. Other headers, such as those for tracing, are ignored. As in nats-server,
 * an empty JetStream header counts as absent. Of a republished message only the TTL is still to be applied.
 */
export function isOptionHeader(headers: BusHeaders, name: string): boolean {
  if (ownHeaderPattern.test(name)) return true;
  if (!jetStreamHeaderPattern.test(name) || headers[name] === '') return false;
  return headers[republishedHeader] === undefined || ttlPattern.test(name);
}

const isNever = (text: string): boolean => text.toLowerCase() === 'never';

/** Whether the operation gives what one of JetStream's headers asks for anyway. */
function isJetStreamHeaderRedundant({ operation, findBucket }: RequestParts, header: string, text: string): boolean {
  if (operation.isRead) return true;
  const isTtl = ttlPattern.test(header);
  if (isTtl && deletes.includes(operation.name)) return true;
  const bucket = findBucket();
  if (bucket === undefined) return false;
  if (isTtl) return bucket.ttlMs === 0 && (isNever(text) || parseMessageTtl(text) === 0);
  return rollupPattern.test(header) && text.toLowerCase() === 'sub' && (bucket.history ?? 1) === 1;
}

/** The option headers for which `isIncluded` holds. Undefined if there are none, and then nothing is allocated. */
export function optionHeadersOf(
  headers: BusHeaders | undefined,
  isIncluded: (name: string, text: string) => boolean,
): BusHeaders | undefined {
  if (headers === undefined) return undefined;
  let optionHeaders: Record<string, string> | undefined;
  for (const name in headers) {
    const text = headers[name] as string;
    if (!isOptionHeader(headers, name) || !isIncluded(name, text)) continue;
    optionHeaders ??= {};
    optionHeaders[name] = text;
  }
  return optionHeaders;
}

/** The fields of a request with the key in the subject. */
export function rawFieldsWithHeaders(request: RequestParts): RequestFieldReader {
  const optionHeaders = optionHeadersOf(
    request.headers,
    (name, text) => ownHeaderPattern.test(name) || !isJetStreamHeaderRedundant(request, name, text),
  );
  return new HeaderFields(request.body, optionHeaders ?? {});
}

/** The fields of a request with a JSON or protobuf body, or of an operation in a batch. */
export function bodyFieldsWithHeaders(request: RequestParts): RequestFieldReader {
  const sentHeaders = optionHeadersOf(request.headers, () => true);
  if (sentHeaders === undefined) return request.body;
  const optionHeaders = optionHeadersOf(sentHeaders, (name, text) => {
    const isRedundant = ownHeaderPattern.test(name) ? isRedundantHeader : isJetStreamHeaderRedundant;
    return !isRedundant(request, name, text);
  });
  // The body is wrapped even if no header is left, because its `hasOnlyTimeout` would skip the fields just looked at.
  return new HeaderFields(
    request.body,
    optionHeaders ?? {},
    (name, text) => ownHeaderPattern.test(name) && mayStayUnread(request, name, text),
  );
}

/**
 * A write without a TTL gets its bucket's, so only the longest TTL can stand for "never" there. 0 is refused there, because
 * it could mean either.
 */
function ttlMsOf(header: string, text: string): number {
  const ttlMs = isNever(text) ? maxTtlMs : parseMessageTtl(text);
  if (!ttlMs)
    throw badRequest(`header ${header} must be never, or a duration above 0 such as 90s, not ${quoted(text)}`);
  return Math.min(Math.ceil(ttlMs), maxTtlMs);
}

class HeaderFields implements RequestFieldReader {
  private readonly consumedHeaders = new Set<string>();

  constructor(
    private readonly body: RequestFieldReader,
    private readonly headers: BusHeaders,
    private readonly mayIgnore: (header: string, text: string) => boolean = () => false,
  ) {}

  nameOf(name: string, isBytes?: boolean): string {
    const header = headersByField.get(name);
    const isSent = header !== undefined && (header in this.headers || `${header}-B64` in this.headers);
    if (isSent) return `header ${header}`;
    const ttlHeader = this.jetStreamHeaderOf(name);
    return ttlHeader === undefined ? this.body.nameOf(name, isBytes) : `header ${ttlHeader}`;
  }

  /** The JetStream header of the request that stands for the field. Only the TTL has one. */
  private jetStreamHeaderOf(name: string): string | undefined {
    return name === 'ttlMs' ? Object.keys(this.headers).find((header) => ttlPattern.test(header)) : undefined;
  }

  private readHeader(header: string | undefined): string | undefined {
    if (header === undefined) return undefined;
    this.consumedHeaders.add(header);
    const text = this.headers[header];
    if (text?.includes(replacementCharacter))
      throw badRequest(
        `header ${header} is not valid UTF-8; send binary data as base64 in ${header}-B64, if that header exists`,
      );
    return text;
  }

  /** The value of a field that the headers, the body or both may have. */
  private agreed<T>(name: string, inHeader: T | undefined, inBody: T | undefined): T | undefined {
    if (inHeader === undefined || inBody === undefined) return inHeader ?? inBody;
    if (inHeader === inBody || (inHeader as Buffer | string).length === 0) return inBody;
    if (Buffer.isBuffer(inHeader) && inHeader.equals(inBody as Buffer)) return inBody;
    throw badRequest(`${this.nameOf(name)} contradicts ${this.body.nameOf(name)} in the body; send only one of them`);
  }

  string(name: string): string | undefined {
    return this.agreed(name, this.readHeader(headersByField.get(name)), this.body.string(name));
  }

  boolean(name: string): boolean | undefined {
    const text = this.readHeader(headersByField.get(name));
    if (text === undefined) return this.body.boolean(name);
    if (text !== 'true' && text !== 'false') throw badRequest(`${this.nameOf(name)} must be true or false`);
    return this.agreed(name, text === 'true', this.body.boolean(name));
  }

  integer(name: string, min: number): number | undefined {
    const inBody = this.body.integer(name, min);
    const text = this.readHeader(headersByField.get(name));
    const ttlHeader = this.jetStreamHeaderOf(name);
    const ttlText = this.readHeader(ttlHeader);
    if (text === undefined)
      return inBody ?? (ttlText === undefined ? undefined : ttlMsOf(ttlHeader as string, ttlText));
    // A program may send one timeout with all its requests, and another in the body of some.
    if (name === 'timeoutMs' && inBody !== undefined) return inBody;
    // `ifAbsent` has no header of its own, so this is one condition said twice.
    if (name === 'expectedRevision' && text === '0' && this.body.boolean('ifAbsent') === true) return inBody;
    return this.agreed(name, checkedInteger(this, name, integerIn(text), min), inBody);
  }

  bytes(name: string): Buffer | undefined {
    const header = headersByField.get(name);
    if (header === undefined) return this.body.bytes(name);
    const text = this.readHeader(header);
    const base64 = this.readHeader(`${header}-B64`);
    if (text !== undefined && base64 !== undefined) throw badRequest(`${header} cannot be combined with ${header}-B64`);
    if (base64 !== undefined)
      return this.agreed(name, fromBase64(base64, `header ${header}-B64`), this.body.bytes(name));
    return this.agreed(name, text === undefined ? undefined : Buffer.from(text), this.body.bytes(name));
  }

  json(name: string): unknown {
    return this.body.json(name);
  }

  list(name: string): readonly (() => RequestFieldReader)[] | undefined {
    return this.body.list(name);
  }

  nested(name: string): RequestFieldReader | undefined {
    return this.body.nested?.(name);
  }

  private unreadHeaders(): readonly string[] {
    return Object.keys(this.headers).filter((header) => !this.consumedHeaders.has(header));
  }

  hasUnreadFields(): boolean {
    return this.unreadHeaders().length > 0 || this.body.hasUnreadFields();
  }

  /** Refuses headers that are misspelt or do not apply to this operation. */
  finish(): void {
    const header = this.unreadHeaders().find((name) => !this.mayIgnore(name, this.headers[name] as string));
    if (header !== undefined) {
      const problem = ownHeaderPattern.test(header) ? 'unknown header' : 'unsupported JetStream header';
      throw badRequest(`${problem} ${quoted(header)}; valid headers: ${[...this.consumedHeaders].join(', ')}`);
    }
    this.body.finish();
  }
}
