/**
 * Durations and sizes in a configuration. A setting named `...Ms` is a number of milliseconds, or text such as "1h30m".
 * `memory` and a setting named `...Bytes` or `...BytesPerSecond` is a number of bytes, or text such as "512Mi".
 */
import { durationOf, isRingraftError } from '../../base/index.js';
import { parseByteRate, parseSize } from '../../base/text/index.js';

type Quantity = {
  readonly names: RegExp;
  /** undefined: the text is no such quantity. */
  readonly read: (text: string) => number | undefined;
  /** For the JSON Schema. */
  readonly pattern: string;
};

const orUndefined = (parse: (text: string) => number) => (text: string) => {
  try {
    return parse(text);
  } catch (error) {
    if (isRingraftError(error)) return undefined;
    throw error;
  }
};

const sizePattern = '\\d*\\.?\\d+ *[A-Za-z]*';

const quantities: readonly Quantity[] = [
  { names: /Ms$/, read: (text) => durationOf(text.trim()), pattern: '^( *\\d+(\\.\\d+)? *[A-Za-z]+)+ *$' },
  { names: /Bytes$|^memory$/, read: orUndefined(parseSize), pattern: `^ *${sizePattern} *$` },
  { names: /BytesPerSecond$/, read: orUndefined(parseByteRate), pattern: `^ *${sizePattern}(/s)? *$` },
];

const quantityNamed = (name: string): Quantity | undefined => quantities.find(({ names }) => names.test(name));

/** Turns text into milliseconds and bytes, in place. Other text stays, and the schema refuses it. */
export function readQuantities(input: unknown): void {
  if (typeof input !== 'object' || input === null) return;
  const settings = input as Record<string, unknown>;
  for (const [name, value] of Object.entries(settings)) {
    const number = typeof value === 'string' ? quantityNamed(name)?.read(value) : undefined;
    if (number === undefined) readQuantities(value);
    else settings[name] = Math.round(number);
  }
}

/** Lets a JSON Schema take these settings as text, too: its bounds hold for numbers, and a pattern for text. */
export function describeQuantities(schema: object): object {
  const nodes = Object.entries(schema).map(([name, node]): [string, unknown] => {
    if (typeof node !== 'object' || node === null || Array.isArray(node)) return [name, node];
    const pattern = quantityNamed(name)?.pattern;
    const asText = pattern === undefined ? {} : { type: ['integer', 'string'], pattern };
    return [name, { ...describeQuantities(node), ...asText }];
  });
  return Object.fromEntries(nodes);
}
