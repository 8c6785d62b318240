/** The command line of a benchmark program. A table of its options gives the parser, the types and the help. */
import { parseArgs } from 'node:util';
import { highest, messageOf, RingraftError } from '../../../../src/base/index.js';
import { parseCount } from '../../../../src/base/text/index.js';

type NumberOption = {
  readonly default: number;
  readonly min: number;
  readonly description: string;
  readonly allowsFraction?: boolean;
};

/** Several whole numbers with commas between them. */
type ListOption = {
  readonly defaults: readonly number[];
  readonly min: number;
  readonly description: string;
};

type TextOption = {
  /** The default. */
  readonly text: string | undefined;
  readonly choices?: readonly string[];
  /** What the help shows in the place of the value. */
  readonly placeholder?: string;
  readonly description: string;
};

type ValueOption = NumberOption | ListOption | TextOption;

/** An option that takes no value is given as its description. */
export type OptionSpecs = Readonly<Record<string, ValueOption | string>>;

type OptionValue<Spec> = Spec extends string
  ? boolean
  : Spec extends ListOption
    ? readonly number[]
    : Spec extends TextOption
      ? string | Spec['text']
      : number;
export type OptionValues<Specs extends OptionSpecs> = { readonly [Name in keyof Specs]: OptionValue<Specs[Name]> };

const commonSpecs = {
  keep: 'keep data and logs',
  output: { text: 'table', choices: ['table', 'json'], description: 'json prints the result as one object' },
  json: 'the same as -o json',
  help: 'show this help',
};
const shortNames: Readonly<Record<string, string>> = { output: 'o', help: 'h' };

/** The program prints the message, and exits with code 2. */
export const usageError = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

const defaultOf = (spec: ValueOption): string | undefined =>
  'text' in spec ? spec.text : String('defaults' in spec ? spec.defaults : spec.default);

function helpRowOf(name: string, spec: ValueOption | string): readonly [flag: string, text: string] {
  const flag = name in shortNames ? `-${shortNames[name]}, --${name}` : `--${name}`;
  if (typeof spec === 'string') return [flag, spec];
  const placeholder =
    'text' in spec ? (spec.placeholder ?? spec.choices?.join('|') ?? 'TEXT') : 'defaults' in spec ? 'N,N' : 'N';
  return [`${flag} ${placeholder}`, defaultOf(spec) ? `${spec.description} (${defaultOf(spec)})` : spec.description];
}

function helpOf(command: string, summary: string, specs: OptionSpecs): string {
  const rows = Object.entries(specs).map(([name, spec]) => helpRowOf(name, spec));
  const indent = ' '.repeat(4 + highest(rows.map(([flag]) => flag.length)));
  const lines = rows.map(([flag, text]) => `  ${flag}`.padEnd(indent.length) + text.replaceAll('\n', `\n${indent}`));
  return `npm run ${command} [options]: ${summary}

${lines.join('\n')}

Exit codes: 0 measured, all checks passed; 1 something failed; 2 usage; 130 interrupted.
`;
}

function parseValue(name: string, spec: ValueOption, text = defaultOf(spec)): unknown {
  if (text === undefined) return undefined;
  if ('text' in spec) {
    if (spec.choices === undefined || spec.choices.includes(text)) return text;
    throw usageError(`--${name} must be ${spec.choices.join(' or ')}, not ${text}`);
  }
  if ('defaults' in spec) return text.split(',').map((item) => parseCount(item, `--${name}`, spec.min));
  if (spec.allowsFraction !== true) return parseCount(text, `--${name}`, spec.min);
  if (/^\d*\.?\d+$/.test(text) && Number(text) >= spec.min) return Number(text);
  throw usageError(`--${name} must be a number of at least ${spec.min}, not ${text}`);
}

function parseRawValues(specs: OptionSpecs, args: readonly string[]): Record<string, unknown> {
  const options = Object.entries(specs).map(([name, spec]) => [
    name,
    { type: typeof spec === 'string' ? 'boolean' : 'string', ...(name in shortNames && { short: shortNames[name] }) },
  ]);
  try {
    return parseArgs({ args: [...args], options: Object.fromEntries(options) }).values;
  } catch (error) {
    throw usageError(messageOf(error));
  }
}

/** Prints the help and exits if that is requested. Of an option that is repeated, the last value counts. */
export function parseOptions<Specs extends OptionSpecs>(
  command: string,
  summary: string,
  programSpecs: Specs,
  args: readonly string[] = process.argv.slice(2),
): OptionValues<Specs> & { readonly json: boolean; readonly keep: boolean } {
  const specs: OptionSpecs = { ...programSpecs, ...commonSpecs };
  const rawValues = parseRawValues(specs, args);
  const { help, output, json, ...values } = Object.fromEntries(
    Object.entries(specs).map(([name, spec]) => [
      name,
      typeof spec === 'string' ? name in rawValues : parseValue(name, spec, rawValues[name] as string | undefined),
    ]),
  );
  if (help === true) {
    process.stdout.write(helpOf(command, summary, specs));
    process.exit(0);
  }
  return { ...(values as OptionValues<Specs> & { keep: boolean }), json: json === true || output === 'json' };
}
