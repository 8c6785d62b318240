/**
 * The source of a secondary index: a path into JSON values, or a part of the key. Examples are `$.address.city`,
 * `$['first name']`, `$.lines[0].sku`, `$.lines[*].sku` for every element, `$` for a value that is itself a number or
 * string, and `key:2` for the second part of a key split at `/` or `.`.
 */
import { RingraftError, userKeyOf } from '../../base/index.js';

/** The path step `[*]`. */
const everyElement = Symbol('every element');
type Step = string | number | typeof everyElement;

/** `part` counts from 0. */
export type Source =
  | { readonly type: 'value'; readonly steps: readonly Step[] }
  | { readonly type: 'key'; readonly part: number };

const maxSourceBytes = 200;

const keyPart = /^key:([1-9]\d?)$/;
/** Matches one path step at `lastIndex`: a name, an array index, `[*]`, or a quoted name. */
const step = /\.([^.[\]'"\s]+)|\[(\d{1,9})\]|\[(\*)\]|\['((?:[^'\\]|\\['\\])*)'\]|\["((?:[^"\\]|\\["\\])*)"\]/y;

const unescaped = (quoted: string): string => quoted.replace(/\\(.)/g, '$1');

const sourceForms =
  "use a JSON path such as $.name, $.a.b, $['a b'] or $.lines[*].sku, or key:2 for the second part of the key";

const wrong = (text: string, what: string): RingraftError =>
  new RingraftError('BAD_REQUEST', `invalid index path ${JSON.stringify(text)}: ${what}`);

/** Throws BAD_REQUEST with a description of the valid forms. */
export function parseSource(text: string): Source {
  if (Buffer.byteLength(text) > maxSourceBytes)
    throw wrong(`${text.slice(0, 40)}...`, `it can have at most ${maxSourceBytes} bytes`);
  const part = keyPart.exec(text)?.[1];
  if (part !== undefined) return { type: 'key', part: Number(part) - 1 };
  if (!text.startsWith('$')) throw wrong(text, sourceForms);
  const steps: Step[] = [];
  for (step.lastIndex = 1; step.lastIndex < text.length; ) {
    const at = step.lastIndex;
    const found = step.exec(text);
    if (found === null) throw wrong(text, `syntax error after ${text.slice(0, at)}; ${sourceForms}`);
    const [, name, place, every, single, double] = found;
    if (name !== undefined) steps.push(name);
    else if (place !== undefined) steps.push(Number(place));
    else if (every !== undefined) steps.push(everyElement);
    else steps.push(unescaped(single ?? double ?? ''));
  }
  return { type: 'value', steps };
}

/** Yields the values that the path selects. A step that matches nothing yields nothing. */
export function* selected(value: unknown, steps: readonly Step[], at = 0): Generator<unknown> {
  if (at === steps.length) {
    yield value;
    return;
  }
  const next = steps[at] as Step;
  if (typeof value !== 'object' || value === null) return;
  if (next === everyElement) {
    if (Array.isArray(value)) for (const element of value) yield* selected(element, steps, at + 1);
  } else if (Array.isArray(value) === (typeof next === 'number') && Object.hasOwn(value, next)) {
    yield* selected((value as Readonly<Record<string | number, unknown>>)[next], steps, at + 1);
  }
}

const slash = 0x2f;
const dot = 0x2e;

/** Returns the given part (from 0) of a key split at `/` or `.`, or undefined if it has fewer parts. */
export function partOfKey(stored: Buffer, part: number): Buffer | undefined {
  const key = userKeyOf(stored);
  let start = 0;
  let left = part;
  for (let at = 0; at <= key.length; at++) {
    if (at < key.length && key[at] !== slash && key[at] !== dot) continue;
    if (left-- === 0) return key.subarray(start, at);
    start = at + 1;
  }
  return undefined;
}
