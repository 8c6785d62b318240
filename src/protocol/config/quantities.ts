/**
 * Durations and sizes in a configuration. A setting named `...Ms` is a number of milliseconds, or text such as "1h30m".
 * `memory` and a setting named `...Bytes` or `...BytesPerSecond` is a number of bytes, or text such as "512Mi".
 */
import { isRingraftError, tryParseDuration } from '../../base/index.js';
import { parseByteRate, parseSize } from '../../base/text/index.js';

type QuantityKind = {
  readonly names: RegExp;
  /** Returns undefined if the text is not a valid quantity of this kind. */
  readonly parse: (text: string) => number | undefined;
  /** The pattern for the JSON Schema. */
  readonly pattern: string;
};

const undefinedOnError = (parse: (text: string) => number) => (text: string) => {
  try {
    return parse(text);
  } catch (error) {
    if (isRingraftError(error)) return undefined;
    throw error;
  }
};

const sizePattern = '\\d*\\.?\\d+ *[A-Za-z]*';

const quantityKinds: readonly QuantityKind[] = [
  { names: /Ms$/, parse: (text) => tryParseDuration(text.trim()), pattern: '^( *\\d+(\\.\\d+)? *[A-Za-z]+)+ *$' },
  { names: /Bytes$|^memory$/, parse: undefinedOnError(parseSize), pattern: `^ *${sizePattern} *$` },
  { names: /BytesPerSecond$/, parse: undefinedOnError(parseByteRate), pattern: `^ *${sizePattern}(/s)? *$` },
];

const quantityKindOf = (name: string): QuantityKind | undefined =>
  quantityKinds.find(({ names: settingNamePattern }) => settingNamePattern.test(name));

/** Converts durations and sizes to milliseconds and bytes, in place. Invalid text is left for the schema to refuse. */
export function convertQuantities(input: unknown): void {
  if (typeof input !== 'object' || input === null) return;
  const settings = input as Record<string, unknown>;
  for (const [name, value] of Object.entries(settings)) {
    const number = typeof value === 'string' ? quantityKindOf(name)?.parse(value) : undefined;
    if (number === undefined) convertQuantities(value);
    else settings[name] = Math.round(number);
  }
}

/**
 * Extends a JSON Schema to accept these settings as strings too. Its bounds apply to numbers, and a pattern to strings.
 */
export function withQuantityStrings(schema: object): object {
  const schemaEntries = Object.entries(schema).map(([name, node]): [string, unknown] => {
    if (typeof node !== 'object' || node === null || Array.isArray(node)) return [name, node];
    const pattern = quantityKindOf(name)?.pattern;
    const stringSchema = pattern === undefined ? {} : { type: ['integer', 'string'], pattern };
    return [name, { ...withQuantityStrings(node), ...stringSchema }];
  });
  return Object.fromEntries(schemaEntries);
}
