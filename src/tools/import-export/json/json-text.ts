/**
 * Scans JSON and returns the source text of its values. An import stores that text, because `JSON.parse` drops the last
 * digits of long numbers.
 */

import { longRecordLength, TextWindow } from '../files/text-window.js';
import { detachString, errorAtLine } from '../record-errors.js';
import { jsonTooDeepError, maxJsonDepth, maxRecordTextLength, recordTooLongError } from '../record-limits.js';

const isWhitespaceCode = (code: number): boolean => code === 0x20 || code === 0x0a || code === 0x0d || code === 0x09;
const [quote, backslash, comma, colon] = [0x22, 0x5c, 0x2c, 0x3a];
const isOpening = (code: number): boolean => code === 0x7b || code === 0x5b;
const isClosing = (code: number): boolean => code === 0x7d || code === 0x5d;

/** Returns the offset after the string that begins at `offset`, or the length of the text if the string is unterminated. */
function endOfString(text: string, offset: number): number {
  for (let i = offset + 1; i < text.length; i++) {
    const code = text.charCodeAt(i);
    if (code === backslash) i++;
    else if (code === quote) return i + 1;
  }
  return text.length;
}

/** Returns the maximum nesting depth. */
export function depthOf(text: string): number {
  let [depth, maxSeenDepth] = [0, 0];
  for (let offset = 0; offset < text.length; offset++) {
    const code = text.charCodeAt(offset);
    if (code === quote) offset = endOfString(text, offset) - 1;
    else if (isOpening(code)) maxSeenDepth = Math.max(maxSeenDepth, ++depth);
    else if (isClosing(code)) depth--;
  }
  return maxSeenDepth;
}

/** The name of an object member, and the source text of its value. */
export type JsonMember = readonly [name: string, value: string];

/** Returns the members of the object at the start of `text`. If the text ends early, the last value is truncated. */
export function membersIn(text: string): readonly JsonMember[] {
  const members: JsonMember[] = [];
  let offset = skipBlanks(text, 0);
  if (text[offset] !== '{') return members;
  do {
    offset = skipBlanks(text, offset + 1);
    const nameEnd = endOfString(text, offset);
    const name = text.charCodeAt(offset) === quote ? parseString(text.slice(offset, nameEnd)) : undefined;
    const colonAt = skipBlanks(text, nameEnd);
    if (name === undefined || text.charCodeAt(colonAt) !== colon) break;
    offset = endOfValue(text, colonAt + 1);
    members.push([name, text.slice(colonAt + 1, offset).trim()]);
  } while (text.charCodeAt(offset) === comma);
  return members;
}

/** Returns the source text of each element of the array at the start of `text`, which may end early. */
export function elementsIn(text: string): readonly string[] {
  const elements: string[] = [];
  let offset = skipBlanks(text, 0);
  if (text[offset] !== '[') return elements;
  do {
    const from = offset + 1;
    offset = endOfValue(text, from);
    const element = text.slice(from, offset).trim();
    if (element !== '') elements.push(element);
  } while (text.charCodeAt(offset) === comma);
  return elements;
}

/**
 * Returns the offset of the closing brace of the object at the start of `text`, or the length of the text if it ends
 * early.
 */
export function endOfObject(text: string): number {
  let offset = text.indexOf('{');
  do offset = endOfValue(text, offset + 1);
  while (text.charCodeAt(offset) === comma);
  return offset;
}

/** Whether anything follows the object at the start of `text`. */
export const hasSecondValue = (text: string): boolean => skipBlanks(text, endOfObject(text) + 1) < text.length;

function skipBlanks(text: string, from: number): number {
  let offset = from;
  while (isWhitespaceCode(text.charCodeAt(offset))) offset++;
  return offset;
}

/** JSON does not allow unescaped control characters. */
const hasEscapeOrControl = /[\\\p{Cc}]/u;

/**
 * Parses an object whose values are all strings. Returns undefined for anything else, which needs `JSON.parse`. This
 * path saves memory: V8 keeps each short string from `JSON.parse` until the heap fills up, about 40 MB for a million
 * short keys.
 */
export function parseStringOnlyObject(text: string, onRepeated?: () => void): Record<string, string> | undefined {
  const fields: Record<string, string> = {};
  let offset = skipBlanks(text, 0);
  /** Parses the string at `offset`, and advances `offset` past it. */
  const readString = (): string | undefined => {
    if (text.charCodeAt(offset) !== quote) return undefined;
    const from = offset + 1;
    const end = text.indexOf('"', from);
    const rawText = text.slice(from, end);
    offset = end + 1;
    if (end >= 0 && !hasEscapeOrControl.test(rawText)) return rawText;
    offset = endOfString(text, from - 1);
    return parseString(text.slice(from - 1, offset));
  };
  if (text[offset] !== '{') return undefined;
  do {
    offset = skipBlanks(text, offset + 1);
    const name = readString();
    offset = skipBlanks(text, offset);
    if (name === undefined || name === '__proto__' || text.charCodeAt(offset) !== colon) return undefined;
    offset = skipBlanks(text, offset + 1);
    const value = readString();
    if (value === undefined) return undefined;
    if (Object.hasOwn(fields, name)) onRepeated?.();
    fields[name] = value;
    offset = skipBlanks(text, offset);
  } while (text.charCodeAt(offset) === comma);
  return text[offset] === '}' && skipBlanks(text, offset + 1) === text.length ? fields : undefined;
}

function parseString(text: string): string | undefined {
  try {
    return JSON.parse(text) as string;
  } catch {
    return undefined;
  }
}

/** Returns the source text of each member of an object. `text` must be a valid JSON object. */
export const rawFields = (text: string): Map<string, string> => new Map(membersIn(text));

/** Returns the offset of the comma or closing bracket after a value. */
function endOfValue(text: string, from: number): number {
  let depth = 0;
  for (let offset = from; offset < text.length; offset++) {
    const code = text.charCodeAt(offset);
    if (code === quote) offset = endOfString(text, offset) - 1;
    else if (isOpening(code)) depth++;
    else if (depth === 0 && (code === comma || isClosing(code))) return offset;
    else if (isClosing(code)) depth--;
  }
  return text.length;
}

/** Removes the whitespace between the tokens of multi-line JSON. Numbers and strings stay as they are written. */
export function onOneLine(text: string): string {
  if (!/[\r\n]/.test(text)) return text;
  const segments: string[] = [];
  let from = 0;
  for (let offset = 0; offset < text.length; offset++) {
    const code = text.charCodeAt(offset);
    if (code === quote) offset = endOfString(text, offset) - 1;
    else if (isWhitespaceCode(code)) {
      if (offset > from) segments.push(text.slice(from, offset));
      from = offset + 1;
    }
  }
  segments.push(text.slice(from));
  return segments.join('');
}

export type JsonValueText = { readonly text: string; readonly line: number };

/** A streaming reader for JSON of any length. It holds only one value in memory at a time. */
export class JsonStreamReader {
  /** The line number of the next character. */
  line = 1;
  private readonly window: TextWindow;

  constructor(chunks: AsyncIterable<string>) {
    this.window = new TextWindow(chunks);
  }

  /** Skips whitespace and returns the next character, or undefined at the end of the input. */
  async peek(): Promise<string | undefined> {
    const { window } = this;
    for (;;) {
      for (; window.offset < window.text.length; window.offset++) {
        const code = window.text.charCodeAt(window.offset);
        if (!isWhitespaceCode(code)) return window.text[window.offset];
        if (code === 0x0a) this.line++;
      }
      if (!(await this.readMore())) return undefined;
    }
  }

  /** Consumes the next character if it equals `character`. */
  async consumeIf(character: string): Promise<boolean> {
    if ((await this.peek()) !== character) return false;
    this.window.offset++;
    return true;
  }

  /** Consumes the next value and returns its text. The text is complete, but not validated as JSON. */
  async readValue(): Promise<JsonValueText> {
    const { window } = this;
    await this.peek();
    const { line } = this;
    let depth = 0;
    let isInString = false;
    for (let length = 0; ; length++) {
      if (length > maxRecordTextLength) throw recordTooLongError(line);
      while (window.offset + length >= window.text.length) {
        if (await this.readMore()) continue;
        if (depth === 0 && !isInString && length > 0) return this.consume(length, line);
        throw errorAtLine(line, 'the file is truncated: it ends inside the JSON value that begins here');
      }
      const code = window.text.charCodeAt(window.offset + length);
      if (isInString) {
        if (code === backslash) length++;
        else if (code === quote) {
          isInString = false;
          if (depth === 0) return this.consume(length + 1, line);
        }
      } else if (code === quote) isInString = true;
      else if (isOpening(code)) {
        if (++depth > maxJsonDepth) throw jsonTooDeepError(line);
      } else if (depth === 0) {
        if (isClosing(code) || code === comma || code === colon || isWhitespaceCode(code))
          return this.consume(length, line);
      } else if (isClosing(code) && --depth === 0) return this.consume(length + 1, line);
    }
  }

  /** Consumes `character`, or throws if another character comes next. */
  async expect(character: string): Promise<void> {
    if (await this.consumeIf(character)) return;
    const actual = await this.peek();
    throw errorAtLine(
      this.line,
      `invalid JSON: expected '${character}', but found ${actual === undefined ? 'the end of the file' : `'${actual}'`}`,
    );
  }

  async close(): Promise<void> {
    await this.window.close();
  }

  private consume(length: number, line: number): JsonValueText {
    const { window } = this;
    const slice = window.text.slice(window.offset, window.offset + length);
    // A short value after a long one must not keep the long one in memory.
    const text = window.text.length > longRecordLength + 2 * length ? detachString(slice) : slice;
    window.offset += length;
    for (let offset = text.indexOf('\n'); offset >= 0; offset = text.indexOf('\n', offset + 1)) this.line++;
    return { text, line };
  }

  /** Reads more input and keeps the unconsumed text. Returns false at the end of the input. */
  private async readMore(): Promise<boolean> {
    if (this.window.isLast) return false;
    await this.window.readMore();
    return true;
  }
}
