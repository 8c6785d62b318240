/**
 * Scans JSON and returns the source text of its values. An import stores that text, because `JSON.parse` drops the last
 * digits of long numbers.
 */
import { atLine, detached, maxDepth, maxSourceLength, tooDeep, tooLong } from './record.js';
import { longLength, TextWindow } from './text-window.js';

const isBlank = (code: number): boolean => code === 0x20 || code === 0x0a || code === 0x0d || code === 0x09;
const [quote, backslash, comma, colon] = [0x22, 0x5c, 0x2c, 0x3a];
const isOpening = (code: number): boolean => code === 0x7b || code === 0x5b;
const isClosing = (code: number): boolean => code === 0x7d || code === 0x5d;

/** Returns the offset after the string that begins at `at`, or the length of the text if the string is unterminated. */
function endOfString(text: string, at: number): number {
  for (let i = at + 1; i < text.length; i++) {
    const code = text.charCodeAt(i);
    if (code === backslash) i++;
    else if (code === quote) return i + 1;
  }
  return text.length;
}

/** Returns the maximum nesting depth. */
export function depthOf(text: string): number {
  let [depth, deepest] = [0, 0];
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code === quote) at = endOfString(text, at) - 1;
    else if (isOpening(code)) deepest = Math.max(deepest, ++depth);
    else if (isClosing(code)) depth--;
  }
  return deepest;
}

/** The name of an object member, and the source text of its value. */
export type Member = readonly [name: string, value: string];

/** Returns the members of the object at the start of `text`. If the text ends early, the last value is truncated. */
export function membersIn(text: string): readonly Member[] {
  const members: Member[] = [];
  let at = afterBlanks(text, 0);
  if (text[at] !== '{') return members;
  do {
    at = afterBlanks(text, at + 1);
    const nameEnd = endOfString(text, at);
    const name = text.charCodeAt(at) === quote ? parsedString(text.slice(at, nameEnd)) : undefined;
    const colonAt = afterBlanks(text, nameEnd);
    if (name === undefined || text.charCodeAt(colonAt) !== colon) break;
    at = endOfValue(text, colonAt + 1);
    members.push([name, text.slice(colonAt + 1, at).trim()]);
  } while (text.charCodeAt(at) === comma);
  return members;
}

/** Returns the source text of each element of the array at the start of `text`, which may end early. */
export function elementsIn(text: string): readonly string[] {
  const elements: string[] = [];
  let at = afterBlanks(text, 0);
  if (text[at] !== '[') return elements;
  do {
    const from = at + 1;
    at = endOfValue(text, from);
    const element = text.slice(from, at).trim();
    if (element !== '') elements.push(element);
  } while (text.charCodeAt(at) === comma);
  return elements;
}

/**
 * Returns the offset of the closing brace of the object at the start of `text`, or the length of the text if it ends
 * early.
 */
export function endOfObject(text: string): number {
  let at = text.indexOf('{');
  do at = endOfValue(text, at + 1);
  while (text.charCodeAt(at) === comma);
  return at;
}

/** Whether anything follows the object at the start of `text`. */
export const hasSecondValue = (text: string): boolean => afterBlanks(text, endOfObject(text) + 1) < text.length;

function afterBlanks(text: string, from: number): number {
  let at = from;
  while (isBlank(text.charCodeAt(at))) at++;
  return at;
}

/** JSON does not allow unescaped control characters. */
const hasEscapeOrControl = /[\\\p{Cc}]/u;

/**
 * Parses an object whose values are all strings. Returns undefined for anything else, which needs `JSON.parse`. This
 * path saves memory: V8 keeps each short string from `JSON.parse` until the heap fills up, about 40 MB for a million
 * short keys.
 */
export function textFields(text: string, onRepeated?: () => void): Record<string, string> | undefined {
  const fields: Record<string, string> = {};
  let at = afterBlanks(text, 0);
  /** Parses the string at `at`, and advances `at` past it. */
  const string = (): string | undefined => {
    if (text.charCodeAt(at) !== quote) return undefined;
    const from = at + 1;
    const end = text.indexOf('"', from);
    const plain = text.slice(from, end);
    at = end + 1;
    if (end >= 0 && !hasEscapeOrControl.test(plain)) return plain;
    at = endOfString(text, from - 1);
    return parsedString(text.slice(from - 1, at));
  };
  if (text[at] !== '{') return undefined;
  do {
    at = afterBlanks(text, at + 1);
    const name = string();
    at = afterBlanks(text, at);
    if (name === undefined || name === '__proto__' || text.charCodeAt(at) !== colon) return undefined;
    at = afterBlanks(text, at + 1);
    const value = string();
    if (value === undefined) return undefined;
    if (Object.hasOwn(fields, name)) onRepeated?.();
    fields[name] = value;
    at = afterBlanks(text, at);
  } while (text.charCodeAt(at) === comma);
  return text[at] === '}' && afterBlanks(text, at + 1) === text.length ? fields : undefined;
}

function parsedString(text: string): string | undefined {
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
  for (let at = from; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code === quote) at = endOfString(text, at) - 1;
    else if (isOpening(code)) depth++;
    else if (depth === 0 && (code === comma || isClosing(code))) return at;
    else if (isClosing(code)) depth--;
  }
  return text.length;
}

/** Removes the whitespace between the tokens of multi-line JSON. Numbers and strings stay as they are written. */
export function onOneLine(text: string): string {
  if (!/[\r\n]/.test(text)) return text;
  const pieces: string[] = [];
  let from = 0;
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code === quote) at = endOfString(text, at) - 1;
    else if (isBlank(code)) {
      if (at > from) pieces.push(text.slice(from, at));
      from = at + 1;
    }
  }
  pieces.push(text.slice(from));
  return pieces.join('');
}

export type JsonPiece = { readonly text: string; readonly line: number };

/** A streaming reader for JSON of any length. It holds only one value in memory at a time. */
export class JsonReader {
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
      for (; window.at < window.text.length; window.at++) {
        const code = window.text.charCodeAt(window.at);
        if (!isBlank(code)) return window.text[window.at];
        if (code === 0x0a) this.line++;
      }
      if (!(await this.more())) return undefined;
    }
  }

  /** Consumes the next character if it equals `character`. */
  async takes(character: string): Promise<boolean> {
    if ((await this.peek()) !== character) return false;
    this.window.at++;
    return true;
  }

  /** Consumes the next value and returns its text. The text is complete, but not validated as JSON. */
  async value(): Promise<JsonPiece> {
    const { window } = this;
    await this.peek();
    const { line } = this;
    let depth = 0;
    let isString = false;
    for (let length = 0; ; length++) {
      if (length > maxSourceLength) throw tooLong(line);
      while (window.at + length >= window.text.length) {
        if (await this.more()) continue;
        if (depth === 0 && !isString && length > 0) return this.take(length, line);
        throw atLine(line, 'the file is truncated: it ends inside the JSON value that begins here');
      }
      const code = window.text.charCodeAt(window.at + length);
      if (isString) {
        if (code === backslash) length++;
        else if (code === quote) {
          isString = false;
          if (depth === 0) return this.take(length + 1, line);
        }
      } else if (code === quote) isString = true;
      else if (isOpening(code)) {
        if (++depth > maxDepth) throw tooDeep(line);
      } else if (depth === 0) {
        if (isClosing(code) || code === comma || code === colon || isBlank(code)) return this.take(length, line);
      } else if (isClosing(code) && --depth === 0) return this.take(length + 1, line);
    }
  }

  /** Consumes `character`, or throws if another character comes next. */
  async expect(character: string): Promise<void> {
    if (await this.takes(character)) return;
    const found = await this.peek();
    throw atLine(
      this.line,
      `invalid JSON: expected '${character}', but found ${found === undefined ? 'the end of the file' : `'${found}'`}`,
    );
  }

  async close(): Promise<void> {
    await this.window.close();
  }

  private take(length: number, line: number): JsonPiece {
    const { window } = this;
    const slice = window.text.slice(window.at, window.at + length);
    // A short value after a long one must not keep the long one in memory.
    const text = window.text.length > longLength + 2 * length ? detached(slice) : slice;
    window.at += length;
    for (let at = text.indexOf('\n'); at >= 0; at = text.indexOf('\n', at + 1)) this.line++;
    return { text, line };
  }

  /** Reads more input and keeps the unconsumed text. Returns false at the end of the input. */
  private async more(): Promise<boolean> {
    if (this.window.isLast) return false;
    await this.window.extend();
    return true;
  }
}
