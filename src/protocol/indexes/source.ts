/**
 * The source of a secondary index: a path into JSON values, or a part of the key. Examples are `$.address.city`,
 * `$['first name']`, `$.lines[0].sku`, `$.lines[*].sku` for every element, `$` for a value that is itself a number or
 * string, and `key:2` for the second part of a key split at `/` or `.`.
 */
import { RingraftError, userKeyOf } from '../../base/index.js';

/** The path step `[*]`. */
const everyElement = Symbol('every element');
type JsonPathStep = string | number | typeof everyElement;

/** `part` counts from 0. */
export type IndexSource =
  { readonly type: 'value'; readonly steps: readonly JsonPathStep[] } | { readonly type: 'key'; readonly part: number };

const maxIndexPathBytes = 200;

const keyPartPattern = /^key:([1-9]\d?)$/;
/** Matches one path step at `lastIndex`: a name, an array index, `[*]`, or a quoted name. */
const stepPattern = /\.([^.[\]'"\s]+)|\[(\d{1,9})\]|\[(\*)\]|\['((?:[^'\\]|\\['\\])*)'\]|\["((?:[^"\\]|\\["\\])*)"\]/y;

const unescapeQuoted = (quoted: string): string => quoted.replace(/\\(.)/g, '$1');

const sourceFormsHint =
  "use a JSON path such as $.name, $.a.b, $['a b'] or $.lines[*].sku, or key:2 for the second part of the key";

const invalidPathError = (text: string, reason: string): RingraftError =>
  new RingraftError('BAD_REQUEST', `invalid index path ${JSON.stringify(text)}: ${reason}`);

/** Throws BAD_REQUEST with a description of the valid forms. */
export function parseIndexSource(text: string): IndexSource {
  if (Buffer.byteLength(text) > maxIndexPathBytes)
    throw invalidPathError(`${text.slice(0, 40)}...`, `it can have at most ${maxIndexPathBytes} bytes`);
  const part = keyPartPattern.exec(text)?.[1];
  if (part !== undefined) return { type: 'key', part: Number(part) - 1 };
  if (!text.startsWith('$')) throw invalidPathError(text, sourceFormsHint);
  const steps: JsonPathStep[] = [];
  for (stepPattern.lastIndex = 1; stepPattern.lastIndex < text.length;) {
    const offset = stepPattern.lastIndex;
    const match = stepPattern.exec(text);
    if (match === null) throw invalidPathError(text, `syntax error after ${text.slice(0, offset)}; ${sourceFormsHint}`);
    const [, name, arrayIndex, wildcard, singleQuotedName, doubleQuotedName] = match;
    if (name !== undefined) steps.push(name);
    else if (arrayIndex !== undefined) steps.push(Number(arrayIndex));
    else if (wildcard !== undefined) steps.push(everyElement);
    else steps.push(unescapeQuoted(singleQuotedName ?? doubleQuotedName ?? ''));
  }
  return { type: 'value', steps };
}

/** Yields the values that the path selects. A step that matches nothing yields nothing. */
export function* selectValues(value: unknown, steps: readonly JsonPathStep[], stepIndex = 0): Generator<unknown> {
  if (stepIndex === steps.length) {
    yield value;
    return;
  }
  const nextStep = steps[stepIndex] as JsonPathStep;
  if (typeof value !== 'object' || value === null) return;
  if (nextStep === everyElement) {
    if (Array.isArray(value)) for (const element of value) yield* selectValues(element, steps, stepIndex + 1);
  } else if (Array.isArray(value) === (typeof nextStep === 'number') && Object.hasOwn(value, nextStep)) {
    yield* selectValues((value as Readonly<Record<string | number, unknown>>)[nextStep], steps, stepIndex + 1);
  }
}

const slash = 0x2f;
const dot = 0x2e;

/** Returns the given part (from 0) of a key split at `/` or `.`, or undefined if it has fewer parts. */
export function partOfKey(storedKey: Buffer, part: number): Buffer | undefined {
  const key = userKeyOf(storedKey);
  let start = 0;
  let partsToSkip = part;
  for (let offset = 0; offset <= key.length; offset++) {
    if (offset < key.length && key[offset] !== slash && key[offset] !== dot) continue;
    if (partsToSkip-- === 0) return key.subarray(start, offset);
    start = offset + 1;
  }
  return undefined;
}
