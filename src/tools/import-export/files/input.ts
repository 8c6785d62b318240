/** The input stream of an import: peeking at its start, gzip decompression, character decoding and line splitting. */
import { isUtf8 } from 'node:buffer';
import { Readable } from 'node:stream';
import { createGunzip } from 'node:zlib';
import { emptyBytes, encodingFromBom, messageOf, RingraftError } from '../../../base/index.js';
import { errorAtLine } from '../record-errors.js';

export type Chunks = AsyncIterable<Buffer>;

const headBytes = 64 * 1024;

/** Returns the start of a stream (at least 64 KiB, unless it is shorter), and the whole stream including that start. */
async function peekStream(
  chunks: AsyncIterable<Uint8Array>,
): Promise<{ readonly head: Buffer; readonly stream: Chunks }> {
  const iterator = chunks[Symbol.asyncIterator]();
  const headChunks: Buffer[] = [];
  let bytes = 0;
  let isDone = false;
  while (bytes < headBytes && !isDone) {
    const next = await iterator.next();
    isDone = next.done === true;
    if (next.done === true) break;
    headChunks.push(Buffer.from(next.value.buffer, next.value.byteOffset, next.value.length));
    bytes += next.value.length;
  }
  const head = Buffer.concat(headChunks);
  async function* stream(): AsyncGenerator<Buffer> {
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
  return { head, stream: stream() };
}

const startsWith = (head: Buffer, ...bytes: number[]): boolean =>
  head.subarray(0, bytes.length).equals(Buffer.from(bytes));

/** The magic numbers of file types that an import cannot read, with advice for each. */
const unsupportedFileTypes: readonly (readonly [bytes: readonly number[], what: string])[] = [
  [[0x50, 0x4b, 3, 4], 'a spreadsheet or a zip archive. Save it as CSV, or extract it'],
  [[0xd0, 0xcf, 0x11, 0xe0], 'an Excel 97-2003 or other Office file. Save it as CSV'],
  [[0x28, 0xb5, 0x2f, 0xfd], 'compressed with zstd. Decompress it with `zstd -d`'],
  [[0xfd, 0x37, 0x7a, 0x58, 0x5a], 'compressed with xz. Decompress it with `xz -d`'],
  [[0x42, 0x5a, 0x68], 'compressed with bzip2. Decompress it with `bzip2 -d`'],
  [[...Buffer.from('SQLite format 3')], 'an SQLite database. Export its table as CSV'],
];

/** The limit on nested gzip. Each layer has its own buffers, and a gzip file can contain itself. */
const maxGzipLayers = 32;

/** Decompresses gzip, and refuses the file types in `unsupportedFileTypes`. */
export async function decompress(
  chunks: AsyncIterable<Uint8Array>,
  layers = 0,
): Promise<{ readonly head: Buffer; readonly stream: Chunks }> {
  const input = await peekStream(chunks);
  if (startsWith(input.head, 0x1f, 0x8b)) {
    if (layers < maxGzipLayers) return decompress(gunzipped(input.stream), layers + 1);
    throw new RingraftError(
      'BAD_REQUEST',
      `the file is compressed with gzip more than ${maxGzipLayers} times. Decompress it first`,
    );
  }
  const fileType = unsupportedFileTypes.find(([bytes]) => startsWith(input.head, ...bytes));
  if (fileType !== undefined) throw new RingraftError('BAD_REQUEST', `the file is ${fileType[1]}`);
  return input;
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
export function detectEncoding(head: Buffer, requestedEncoding: string | undefined): string {
  const bomEncoding = encodingFromBom(head);
  if (bomEncoding !== undefined) return bomEncoding;
  if (requestedEncoding !== undefined) return resolveEncodingName(requestedEncoding);
  const [first = 1, second = 1, third = 1, fourth = 1] = head;
  if (first !== 0 && second === 0 && third !== 0 && fourth === 0) return 'utf-16le';
  if (first === 0 && second !== 0 && third === 0 && fourth !== 0) return 'utf-16be';
  return 'utf-8';
}

function resolveEncodingName(name: string): string {
  try {
    return new TextDecoder(name.trim()).encoding;
  } catch {
    const examples = 'utf-8, utf-16le, windows-1252 (latin1), windows-1251, shift_jis, gb18030';
    throw new RingraftError(
      'BAD_REQUEST',
      `unknown encoding ${JSON.stringify(name)}. Common encodings are ${examples}`,
    );
  }
}

/**
 * Decodes the stream and drops its byte-order mark. Throws with the line number at bytes that are invalid in the
 * encoding.
 */
export const textOf = (chunks: Chunks, encoding: string): AsyncGenerator<string> =>
  encoding === 'utf-8' ? decodeUtf8(chunks) : decodeOtherEncoding(chunks, encoding);

const newline = 0x0a;

function countNewlines(bytes: Uint8Array): number {
  let lines = 0;
  for (let offset = bytes.indexOf(newline); offset >= 0; offset = bytes.indexOf(newline, offset + 1)) lines++;
  return lines;
}

/** Returns the length of `bytes` without an incomplete UTF-8 sequence at the end. */
function completeUtf8Length(bytes: Buffer): number {
  for (let bytesFromEnd = 1; bytesFromEnd <= Math.min(3, bytes.length); bytesFromEnd++) {
    const byte = bytes[bytes.length - bytesFromEnd] as number;
    if (byte < 0x80) return bytes.length;
    if (byte < 0xc0) continue;
    const length = byte >= 0xf0 ? 4 : byte >= 0xe0 ? 3 : 2;
    return length > bytesFromEnd ? bytes.length - bytesFromEnd : bytes.length;
  }
  return bytes.length;
}

/** Returns the offset of the first byte that is not valid UTF-8. */
function firstInvalidOffset(bytes: Buffer): number {
  let [validLength, invalidLength] = [0, bytes.length];
  while (invalidLength - validLength > 1) {
    const middle = (validLength + invalidLength) >> 1;
    const end = completeUtf8Length(bytes.subarray(0, middle));
    if (isUtf8(bytes.subarray(0, end))) validLength = middle;
    else invalidLength = middle;
  }
  // If the faulty byte looks like the start of a multi-byte sequence, the search stops after it, so step back to that
  // byte.
  return completeUtf8Length(bytes.subarray(0, validLength));
}

async function* decodeUtf8(chunks: Chunks): AsyncGenerator<string> {
  let remainder: Buffer = emptyBytes;
  let line = 1;
  let isFirst = true;
  const invalidUtf8Error = (bytes: Buffer): RingraftError => {
    const offset = firstInvalidOffset(bytes);
    const byte = (bytes[offset] ?? 0).toString(16).padStart(2, '0');
    const hint = 'Specify the encoding, such as --encoding windows-1252';
    return errorAtLine(
      line + countNewlines(bytes.subarray(0, offset)),
      `the text is not valid UTF-8 (byte ${byte}). ${hint}`,
    );
  };
  for await (const chunk of chunks) {
    const bytes = remainder.length === 0 ? chunk : Buffer.concat([remainder, chunk]);
    const end = completeUtf8Length(bytes);
    const completeBytes = bytes.subarray(0, end);
    remainder = bytes.subarray(end);
    const isValid = isUtf8(completeBytes);
    const text = completeBytes.toString('utf8', 0, isValid ? end : firstInvalidOffset(bytes));
    yield isFirst && text.startsWith('\ufeff') ? text.slice(1) : text;
    if (!isValid) throw invalidUtf8Error(bytes);
    isFirst = isFirst && completeBytes.length === 0;
    line += countNewlines(completeBytes);
  }
  if (remainder.length > 0) throw invalidUtf8Error(remainder);
}

async function* decodeOtherEncoding(chunks: Chunks, encoding: string): AsyncGenerator<string> {
  const decoder = new TextDecoder(encoding, { fatal: true });
  let line = 1;
  const decode = (chunk?: Buffer): string => {
    try {
      return chunk === undefined ? decoder.decode() : decoder.decode(chunk, { stream: true });
    } catch {
      throw errorAtLine(
        line,
        `the text in or after this line is not valid ${encoding}. Specify another encoding with --encoding`,
      );
    }
  };
  for await (const chunk of chunks) {
    const text = decode(chunk);
    yield text;
    line += countNewlines(Buffer.from(text));
  }
  yield decode();
}

/**
 * Whether the text starts like HTML or XML. A download often yields an error page, login form or preview instead of the
 * file.
 */
export const looksLikeMarkup = (text: string): boolean =>
  /^\s*(<(!doctype\s|\?xml\s|!--)|<(html|head|body|meta|title|script|h1|div|table|br|p|a)(\s|\/?>(?![,;\t|])))/i.test(
    text,
  );

/**
 * A stricter test than `looksLikeMarkup`, for a line that also parses as a row. A table about HTML can have single tags as
 * keys.
 */
export const isFullWebPage = (line: string): boolean =>
  /^\s*(<!doctype html[^>]*>\s*(<|$)|<html[^>]*>\s*<(head|body))/i.test(line);

const lineEndPattern = /\r\n|\n|\r/;

/**
 * Splits text at LF, CRLF or CR, also mixed, and yields the lines of each chunk. Throws at a line longer than
 * `maxLength`, unless it is before `fromLine`: the caller skips such a line, so its start is dropped to bound memory.
 */
export async function* linesOf(
  text: AsyncIterable<string>,
  maxLength: number,
  tooLongError: (line: number) => Error,
  fromLine: number,
): AsyncGenerator<readonly string[]> {
  let remainder = '';
  let line = 0;
  let endsWithCr = false;
  for await (const chunk of text) {
    if (chunk === '') continue;
    // A carriage return at the end of a chunk may be the first half of a CRLF.
    const chunkText: string = endsWithCr ? `\r${chunk}` : chunk;
    endsWithCr = chunkText.endsWith('\r');
    const lines = (endsWithCr ? chunkText.slice(0, -1) : chunkText).split(lineEndPattern);
    lines[0] = remainder + lines[0];
    remainder = lines.pop() as string;
    const longLineIndex = lines.findIndex(({ length }, offset) => length > maxLength && line + offset + 1 >= fromLine);
    yield longLineIndex < 0 ? lines : lines.slice(0, longLineIndex);
    if (longLineIndex >= 0) throw tooLongError(line + longLineIndex + 1);
    line += lines.length;
    if (remainder.length <= maxLength) continue;
    if (line + 1 >= fromLine) throw tooLongError(line + 1);
    remainder = '...';
  }
  if (remainder !== '' || endsWithCr) yield [remainder];
}
