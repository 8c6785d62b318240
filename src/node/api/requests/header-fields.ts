/**
 * Adds the options in the headers of a request to the fields of its body, in every form.
 *
 * Invariant: a header that asks for something is read, refused, or cannot change the result.
 */
import { shortenRequestId } from '../../../client/core/index.js';
import { headersByField, type RequestOption, requestOptions } from '../../../protocol/operations/index.js';
import type { BusHeaders } from '../../../protocol/transport/index.js';
import { atMostOnceHeader, nodeHeader, requestHeaders } from '../../../protocol/wire/index.js';
import type { ApiEndpoint } from '../endpoint.js';
import { badRequest, checkedInteger, fromBase64, integerIn, quoted, type RequestFieldReader } from './fields.js';

/**
 * The replacement character, which the NATS client substitutes for invalid UTF-8. The original bytes are lost, so
 * different keys would become one.
 */
const replacementCharacter = '\ufffd';

const ownHeaderPattern = /^kv-/i;
/** The headers that nats-server acts on when a stream stores a message (server/stream.go). `KV-Operation` has our prefix. */
const jetStreamHeaderPattern = /^nats-(expected-|batch-|schedule($|-(?!next$))|(ttl|rollup|incr|msg-id)$)/i;
const messageIdPattern = /^nats-msg-id$/i;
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

type Operation = Pick<ApiEndpoint, 'name' | 'isRead' | 'isLongPoll' | 'readsRange'>;

const headersOfOptions = (isIncluded: (option: RequestOption) => boolean): ReadonlySet<string | undefined> =>
  new Set(requestOptions.filter(isIncluded).map(({ header }) => header));
const readOptionHeaders = headersOfOptions(({ operations }) => operations === 'reads');
const headersIgnoredByReads = headersOfOptions(({ isIgnoredByReads }) => isIgnoredByReads === true);

/**
 * Whether the operation does not take the header, and gives what it asks for anyway. Releases up to 0.4 accept every
 * header beside a JSON or protobuf body, so a program may send these with all its requests.
 */
function isRedundant({ name, isRead, isLongPoll, readsRange }: Operation, header: string, text: string): boolean {
  if (header === nodeHeader || header === atMostOnceHeader) return true;
  if (header === requestHeaders.expectedRevision) return name === 'putIfAbsent' && text === '0';
  if (!readOptionHeaders.has(header)) return isRead && headersIgnoredByReads.has(header);
  if (readsRange === true) return header === requestHeaders.consistency && (text === 'lease' || text === 'quorum');
  return !isRead || isLongPoll === true;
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

/** The fields of a request with the key in the subject. JetStream's headers concern only writes. */
export function rawFieldsWithHeaders(
  body: RequestFieldReader,
  headers: BusHeaders | undefined,
  isRead: boolean,
): RequestFieldReader {
  return new HeaderFields(body, optionHeadersOf(headers, (name) => !isRead || ownHeaderPattern.test(name)) ?? {});
}

/** The fields of a request with a JSON or protobuf body, or of an operation in a batch. */
export function bodyFieldsWithHeaders(
  body: RequestFieldReader,
  headers: BusHeaders | undefined,
  operation: Operation,
): RequestFieldReader {
  const optionHeaders = optionHeadersOf(
    headers,
    (name, text) => (!operation.isRead || ownHeaderPattern.test(name)) && !isRedundant(operation, name, text),
  );
  return optionHeaders === undefined ? body : new HeaderFields(body, optionHeaders);
}

class HeaderFields implements RequestFieldReader {
  private readonly consumedHeaders = new Set<string>();
  private isRequestIdRead = false;

  constructor(
    private readonly body: RequestFieldReader,
    private readonly headers: BusHeaders,
  ) {}

  nameOf(name: string, isBytes?: boolean): string {
    const header = headersByField.get(name);
    const isSent = header !== undefined && (header in this.headers || `${header}-B64` in this.headers);
    return isSent ? `header ${header}` : this.body.nameOf(name, isBytes);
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
    if (Buffer.isBuffer(inHeader) ? inHeader.equals(inBody as Buffer) : inHeader === inBody) return inBody;
    throw badRequest(`${this.nameOf(name)} contradicts ${this.body.nameOf(name)} in the body; send only one of them`);
  }

  string(name: string): string | undefined {
    const text = this.agreed(name, this.readHeader(headersByField.get(name)), this.body.string(name));
    if (name !== 'requestId') return text;
    this.isRequestIdRead = true;
    return text ?? this.messageId();
  }

  /** JetStream's counterpart of a request id. */
  private messageId(): string | undefined {
    const header = Object.keys(this.headers).find((name) => messageIdPattern.test(name));
    return header === undefined ? undefined : shortenRequestId(this.readHeader(header) as string);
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
    if (text === undefined) return inBody;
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

  private firstUnreadHeader(): string | undefined {
    return Object.keys(this.headers).find(
      (header) => !this.consumedHeaders.has(header) && !(this.isRequestIdRead && messageIdPattern.test(header)),
    );
  }

  hasUnreadFields(): boolean {
    return this.firstUnreadHeader() !== undefined || this.body.hasUnreadFields();
  }

  /** Refuses headers that are misspelt or do not apply to this operation. */
  finish(): void {
    const header = this.firstUnreadHeader();
    if (header !== undefined) {
      const problem = ownHeaderPattern.test(header) ? 'unknown header' : 'unsupported JetStream header';
      throw badRequest(`${problem} ${quoted(header)}; valid headers: ${[...this.consumedHeaders].join(', ')}`);
    }
    this.body.finish();
  }
}
