/** The bytes of a file to import: its beginning, unpacked, and as text of whatever encoding it has. */
import { isUtf8 } from 'node:buffer';
import { Readable } from 'node:stream';
import { createGunzip } from 'node:zlib';
import { emptyBytes, markedEncoding, messageOf, RingraftError } from '../../base/index.js';
import { atLine } from './record.js';

export type Chunks = AsyncIterable<Buffer>;

const headBytes = 64 * 1024;

/** The first bytes of a stream, as many as there are up to 64 KiB, and the whole of it. */
export async function peeked(
  chunks: AsyncIterable<Uint8Array>,
): Promise<{ readonly head: Buffer; readonly all: Chunks }> {
  const iterator = chunks[Symbol.asyncIterator]();
  const first: Buffer[] = [];
  let bytes = 0;
  let isDone = false;
  while (bytes < headBytes && !isDone) {
    const next = await iterator.next();
    isDone = next.done === true;
    if (next.done === true) break;
    first.push(Buffer.from(next.value.buffer, next.value.byteOffset, next.value.length));
    bytes += next.value.length;
  }
  const head = Buffer.concat(first);
  async function* all(): AsyncGenerator<Buffer> {
    try {
      if (head.length > 0) yield head;
      while (!isDone) {
        const next = await iterator.next();
        if (next.done === true) break;
        yield Buffer.from(next.value.buffer, next.value.byteOffset, next.value.length);
      }
    } finally {
      await iterator.return?.();
    }
  }
  return { head, all: all() };
}

const startsWith = (head: Buffer, ...bytes: number[]): boolean =>
  head.subarray(0, bytes.length).equals(Buffer.from(bytes));

/** Files that hold no records as they are, by their first bytes. */
const packed: readonly (readonly [bytes: readonly number[], what: string])[] = [
  [[0x50, 0x4b, 3, 4], 'a spreadsheet or a zip archive: save it as CSV, or unpack it'],
  [[0xd0, 0xcf, 0x11, 0xe0], 'an old spreadsheet: save it as CSV'],
  [[0x28, 0xb5, 0x2f, 0xfd], 'packed with zstd: unpack it with `zstd -d`'],
  [[0xfd, 0x37, 0x7a, 0x58, 0x5a], 'packed with xz: unpack it with `xz -d`'],
  [[0x42, 0x5a, 0x68], 'packed with bzip2: unpack it with `bzip2 -d`'],
  [[...Buffer.from('SQLite format 3')], 'an SQLite database: export its table as CSV'],
];

/** Each layer has buffers of its own, and a gzip file can contain itself. */
const maxGzipLayers = 32;

/** Unpacks gzip; refuses what it knows and cannot read. */
export async function unpacked(
  chunks: AsyncIterable<Uint8Array>,
  layers = 0,
): Promise<{ readonly head: Buffer; readonly all: Chunks }> {
  const found = await peeked(chunks);
  if (startsWith(found.head, 0x1f, 0x8b)) {
    if (layers < maxGzipLayers) return unpacked(gunzipped(found.all), layers + 1);
    throw new RingraftError('BAD_REQUEST', `the file is packed with gzip more than ${maxGzipLayers} times`);
  }
  const known = packed.find(([bytes]) => startsWith(found.head, ...bytes));
  if (known !== undefined) throw new RingraftError('BAD_REQUEST', `the file is ${known[1]}`);
  return found;
}

async function* gunzipped(chunks: Chunks): AsyncGenerator<Buffer> {
  const source = Readable.from(chunks);
  const gunzip = createGunzip();
  source.on('error', (error) => gunzip.destroy(error));
  try {
    yield* source.pipe(gunzip) as AsyncIterable<Buffer>;
  } catch (error) {
    if (error instanceof RingraftError) throw error;
    throw new RingraftError('BAD_REQUEST', `the file is damaged or not whole: ${messageOf(error)}`, { cause: error });
  } finally {
    source.destroy();
  }
}

/** What a byte-order mark says, else what was asked for, else what the zeros between letters show, else UTF-8. */
export function encodingOf(head: Buffer, asked: string | undefined): string {
  const marked = markedEncoding(head);
  if (marked !== undefined) return marked;
  if (asked !== undefined) return knownEncoding(asked);
  const [first = 1, second = 1, third = 1, fourth = 1] = head;
  if (first !== 0 && second === 0 && third !== 0 && fourth === 0) return 'utf-16le';
  if (first === 0 && second !== 0 && third === 0 && fourth !== 0) return 'utf-16be';
  return 'utf-8';
}

function knownEncoding(name: string): string {
  try {
    return new TextDecoder(name.trim()).encoding;
  } catch {
    const some = 'utf-8, utf-16le, windows-1252 (latin1), windows-1251, shift_jis, gb18030';
    throw new RingraftError(
      'BAD_REQUEST',
      `unknown encoding ${JSON.stringify(name)}; known are, among others: ${some}`,
    );
  }
}

/** Text without its byte-order mark. Bytes that are none in this encoding end it, with their line. */
export const textOf = (chunks: Chunks, encoding: string): AsyncGenerator<string> =>
  encoding === 'utf-8' ? fromUtf8(chunks) : fromOther(chunks, encoding);

const newline = 0x0a;

function linesIn(bytes: Uint8Array): number {
  let lines = 0;
  for (let at = bytes.indexOf(newline); at >= 0; at = bytes.indexOf(newline, at + 1)) lines++;
  return lines;
}

/** Where the last character begins, if it is not whole; else the end. */
function wholeCharacters(bytes: Buffer): number {
  for (let back = 1; back <= Math.min(3, bytes.length); back++) {
    const byte = bytes[bytes.length - back] as number;
    if (byte < 0x80) return bytes.length;
    if (byte < 0xc0) continue;
    const length = byte >= 0xf0 ? 4 : byte >= 0xe0 ? 3 : 2;
    return length > back ? bytes.length - back : bytes.length;
  }
  return bytes.length;
}

/** The first byte that is no UTF-8; bytes before it are. */
function firstWrong(bytes: Buffer): number {
  let [good, bad] = [0, bytes.length];
  while (bad - good > 1) {
    const middle = (good + bad) >> 1;
    const end = wholeCharacters(bytes.subarray(0, middle));
    if (isUtf8(bytes.subarray(0, end))) good = middle;
    else bad = middle;
  }
  // It may show only behind the byte that is to blame: what looked like the first of several.
  return wholeCharacters(bytes.subarray(0, good));
}

async function* fromUtf8(chunks: Chunks): AsyncGenerator<string> {
  let rest: Buffer = emptyBytes;
  let line = 1;
  let isFirst = true;
  const wrong = (bytes: Buffer): RingraftError => {
    const at = firstWrong(bytes);
    const byte = (bytes[at] ?? 0).toString(16).padStart(2, '0');
    const hint = 'name its encoding, as with --encoding windows-1252';
    return atLine(line + linesIn(bytes.subarray(0, at)), `the text is not UTF-8 (byte ${byte}): ${hint}`);
  };
  for await (const chunk of chunks) {
    const bytes = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
    const end = wholeCharacters(bytes);
    const whole = bytes.subarray(0, end);
    rest = bytes.subarray(end);
    const isValid = isUtf8(whole);
    const text = whole.toString('utf8', 0, isValid ? end : firstWrong(bytes));
    yield isFirst && text.startsWith('\ufeff') ? text.slice(1) : text;
    if (!isValid) throw wrong(bytes);
    isFirst = isFirst && whole.length === 0;
    line += linesIn(whole);
  }
  if (rest.length > 0) throw wrong(rest);
}

async function* fromOther(chunks: Chunks, encoding: string): AsyncGenerator<string> {
  const decoder = new TextDecoder(encoding, { fatal: true });
  let line = 1;
  const decode = (chunk?: Buffer): string => {
    try {
      return chunk === undefined ? decoder.decode() : decoder.decode(chunk, { stream: true });
    } catch {
      throw atLine(line, `the text from here on is not ${encoding}: name another with --encoding`);
    }
  };
  for await (const chunk of chunks) {
    const text = decode(chunk);
    yield text;
    line += linesIn(Buffer.from(text));
  }
  yield decode();
}

/** What a download gives in place of a file: an error page, a login form, or the page that shows the file. */
export const isWebPage = (text: string): boolean =>
  /^\s*(<(!doctype\s|\?xml\s|!--)|<(html|head|body|meta|title|script|h1|div|table|br|p|a)(\s|\/?>(?![,;\t|])))/i.test(
    text,
  );

/** The beginning of a page even in a line that has the cells of a row. A table about HTML can have single tags as keys. */
export const isWholeWebPage = (line: string): boolean =>
  /^\s*(<!doctype html[^>]*>\s*(<|$)|<html[^>]*>\s*<(head|body))/i.test(line);

const isLineEnd = /\r\n|\n|\r/;

/** Lines without their ends, whichever those are, also mixed, as they arrive. Throws where one is longer than `maxLength`. */
export async function* linesOf(
  text: AsyncIterable<string>,
  maxLength: number,
  tooLong: (line: number) => Error,
): AsyncGenerator<readonly string[]> {
  let rest = '';
  let line = 0;
  let hasReturn = false;
  for await (const chunk of text) {
    if (chunk === '') continue;
    // A carriage return at the end of a chunk may be half of a line end.
    const whole: string = hasReturn ? `\r${chunk}` : chunk;
    hasReturn = whole.endsWith('\r');
    const lines = (hasReturn ? whole.slice(0, -1) : whole).split(isLineEnd);
    lines[0] = rest + lines[0];
    rest = lines.pop() as string;
    const long = lines.findIndex(({ length }) => length > maxLength);
    yield long < 0 ? lines : lines.slice(0, long);
    if (long >= 0) throw tooLong(line + long + 1);
    line += lines.length;
    if (rest.length > maxLength) throw tooLong(line + 1);
  }
  if (rest !== '' || hasReturn) yield [rest];
}
