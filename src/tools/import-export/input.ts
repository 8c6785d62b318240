/** The input stream of an import: peeking at its start, gzip decompression, character decoding and line splitting. */
import { isUtf8 } from 'node:buffer';
import { Readable } from 'node:stream';
import { createGunzip } from 'node:zlib';
import { emptyBytes, markedEncoding, messageOf, RingraftError } from '../../base/index.js';
import { atLine } from './record.js';

export type Chunks = AsyncIterable<Buffer>;

const headBytes = 64 * 1024;

/** Returns the start of a stream (at least 64 KiB, unless it is shorter), and the whole stream including that start. */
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

/** The magic numbers of file types that an import cannot read, with advice for each. */
const packed: readonly (readonly [bytes: readonly number[], what: string])[] = [
  [[0x50, 0x4b, 3, 4], 'a spreadsheet or a zip archive. Save it as CSV, or extract it'],
  [[0xd0, 0xcf, 0x11, 0xe0], 'an Excel 97-2003 or other Office file. Save it as CSV'],
  [[0x28, 0xb5, 0x2f, 0xfd], 'compressed with zstd. Decompress it with `zstd -d`'],
  [[0xfd, 0x37, 0x7a, 0x58, 0x5a], 'compressed with xz. Decompress it with `xz -d`'],
  [[0x42, 0x5a, 0x68], 'compressed with bzip2. Decompress it with `bzip2 -d`'],
  [[...Buffer.from('SQLite format 3')], 'an SQLite database. Export its table as CSV'],
];

/** The limit on nested gzip. Each layer has its own buffers, and a gzip file can contain itself. */
const maxGzipLayers = 32;

/** Decompresses gzip, and refuses the file types in `packed`. */
export async function unpacked(
  chunks: AsyncIterable<Uint8Array>,
  layers = 0,
): Promise<{ readonly head: Buffer; readonly all: Chunks }> {
  const found = await peeked(chunks);
  if (startsWith(found.head, 0x1f, 0x8b)) {
    if (layers < maxGzipLayers) return unpacked(gunzipped(found.all), layers + 1);
    throw new RingraftError(
      'BAD_REQUEST',
      `the file is compressed with gzip more than ${maxGzipLayers} times. Decompress it first`,
    );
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
    throw new RingraftError('BAD_REQUEST', `the gzip file is damaged or truncated: ${messageOf(error)}`, {
      cause: error,
    });
  } finally {
    source.destroy();
  }
}

/**
 * Chooses the encoding by, in order: the byte-order mark, the user's option, the zero bytes typical of UTF-16. The
 * default is UTF-8.
 */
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
    throw new RingraftError('BAD_REQUEST', `unknown encoding ${JSON.stringify(name)}. Common encodings are ${some}`);
  }
}

/**
 * Decodes the stream and drops its byte-order mark. Throws with the line number at bytes that are invalid in the
 * encoding.
 */
export const textOf = (chunks: Chunks, encoding: string): AsyncGenerator<string> =>
  encoding === 'utf-8' ? fromUtf8(chunks) : fromOther(chunks, encoding);

const newline = 0x0a;

function linesIn(bytes: Uint8Array): number {
  let lines = 0;
  for (let at = bytes.indexOf(newline); at >= 0; at = bytes.indexOf(newline, at + 1)) lines++;
  return lines;
}

/** Returns the length of `bytes` without an incomplete UTF-8 sequence at the end. */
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

/** Returns the offset of the first byte that is not valid UTF-8. */
function firstWrong(bytes: Buffer): number {
  let [good, bad] = [0, bytes.length];
  while (bad - good > 1) {
    const middle = (good + bad) >> 1;
    const end = wholeCharacters(bytes.subarray(0, middle));
    if (isUtf8(bytes.subarray(0, end))) good = middle;
    else bad = middle;
  }
  // If the faulty byte looks like the start of a multi-byte sequence, the search stops after it, so step back to that
  // byte.
  return wholeCharacters(bytes.subarray(0, good));
}

async function* fromUtf8(chunks: Chunks): AsyncGenerator<string> {
  let rest: Buffer = emptyBytes;
  let line = 1;
  let isFirst = true;
  const wrong = (bytes: Buffer): RingraftError => {
    const at = firstWrong(bytes);
    const byte = (bytes[at] ?? 0).toString(16).padStart(2, '0');
    const hint = 'Specify the encoding, such as --encoding windows-1252';
    return atLine(line + linesIn(bytes.subarray(0, at)), `the text is not valid UTF-8 (byte ${byte}). ${hint}`);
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
      throw atLine(
        line,
        `the text in or after this line is not valid ${encoding}. Specify another encoding with --encoding`,
      );
    }
  };
  for await (const chunk of chunks) {
    const text = decode(chunk);
    yield text;
    line += linesIn(Buffer.from(text));
  }
  yield decode();
}

/**
 * Whether the text starts like HTML or XML. A download often yields an error page, login form or preview instead of the
 * file.
 */
export const isWebPage = (text: string): boolean =>
  /^\s*(<(!doctype\s|\?xml\s|!--)|<(html|head|body|meta|title|script|h1|div|table|br|p|a)(\s|\/?>(?![,;\t|])))/i.test(
    text,
  );

/**
 * A stricter test than `isWebPage`, for a line that also parses as a row. A table about HTML can have single tags as
 * keys.
 */
export const isWholeWebPage = (line: string): boolean =>
  /^\s*(<!doctype html[^>]*>\s*(<|$)|<html[^>]*>\s*<(head|body))/i.test(line);

const isLineEnd = /\r\n|\n|\r/;

/**
 * Splits text at LF, CRLF or CR, also mixed, and yields the lines of each chunk. Throws at a line longer than
 * `maxLength`, unless it is before `fromLine`: the caller skips such a line, so its start is dropped to bound memory.
 */
export async function* linesOf(
  text: AsyncIterable<string>,
  maxLength: number,
  tooLong: (line: number) => Error,
  fromLine: number,
): AsyncGenerator<readonly string[]> {
  let rest = '';
  let line = 0;
  let hasReturn = false;
  for await (const chunk of text) {
    if (chunk === '') continue;
    // A carriage return at the end of a chunk may be the first half of a CRLF.
    const whole: string = hasReturn ? `\r${chunk}` : chunk;
    hasReturn = whole.endsWith('\r');
    const lines = (hasReturn ? whole.slice(0, -1) : whole).split(isLineEnd);
    lines[0] = rest + lines[0];
    rest = lines.pop() as string;
    const long = lines.findIndex(({ length }, at) => length > maxLength && line + at + 1 >= fromLine);
    yield long < 0 ? lines : lines.slice(0, long);
    if (long >= 0) throw tooLong(line + long + 1);
    line += lines.length;
    if (rest.length <= maxLength) continue;
    if (line + 1 >= fromLine) throw tooLong(line + 1);
    rest = '...';
  }
  if (rest !== '' || hasReturn) yield [rest];
}
