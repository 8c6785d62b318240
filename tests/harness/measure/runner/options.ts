/** The command line of a measurement program: numbers, texts, and how the result is shown. */

import { type ParseArgsConfig, parseArgs } from 'node:util';
import { messageOf } from '../../../../src/base/index.js';
import { hasProcFiles } from '../../../support/real-cluster/process-stats.js';

type NumberOption = {
  readonly default: number;
  readonly min: number;
  readonly description: string;
  /** Fractions are allowed. */
  readonly allowsFraction?: boolean;
};

/** Several numbers with commas between them. */
type ListOption = {
  readonly defaults: readonly number[];
  readonly min: number;
  readonly description: string;
};

type TextOption = {
  /** The default. */
  readonly text: string;
  readonly choices?: readonly string[];
  readonly description: string;
};

type OptionSpec = NumberOption | ListOption | TextOption;

/** The command line is invalid. */
export class MeasureUsageError extends Error {}

export function requireCpuTime(): void {
  if (!hasProcFiles()) throw new MeasureUsageError('CPU time is read from /proc, which this system does not have');
}

export type OptionSpecs = Readonly<Record<string, OptionSpec>>;
export type OptionValues<Specs extends OptionSpecs> = {
  readonly [Name in keyof Specs]: Specs[Name] extends ListOption
    ? readonly number[]
    : Specs[Name] extends TextOption
      ? string
      : number;
};
export type OutputOptions = { readonly json: boolean; readonly keep: boolean };

function usageOf(name: string, summary: string, optionSpecs: OptionSpecs): string {
  const rows: (readonly [flag: string, text: string])[] = [
    ...Object.entries(optionSpecs).map(
      ([option, spec]) => [`--${option} ${placeholderOf(spec)}`, `${spec.description} (${defaultOf(spec)})`] as const,
    ),
    ['--keep', "keep the cluster's directory"],
    ['-o json, --json', 'print the result as one JSON object'],
  ];
  const width = Math.max(...rows.map(([flag]) => flag.length));
  return [
    `npm run measure -- ${name} [options]: ${summary}`,
    ...rows.map(([flag, text]) => `  ${flag.padEnd(width)}  ${text}`),
    '',
    'Exit codes: 0 measured, all checks passed; 1 a check failed; 2 usage; 130 interrupted.',
    '',
  ].join('\n');
}

function placeholderOf(spec: OptionSpec): string {
  if ('text' in spec) return spec.choices?.join('|') ?? 'TEXT';
  return 'defaults' in spec ? 'N,N' : 'N';
}

const defaultOf = (spec: OptionSpec): string =>
  'defaults' in spec ? spec.defaults.join(',') : String('text' in spec ? spec.text : spec.default);

function parseValue(name: string, text: string, spec: OptionSpec): string | number | readonly number[] {
  if ('text' in spec) {
    if (spec.choices === undefined || spec.choices.includes(text)) return text;
    throw new MeasureUsageError(`--${name} ${text}: ${spec.choices.join(' or ')}`);
  }
  if (!('defaults' in spec)) return parseNumber(name, text, spec);
  return text.split(',').map((item) => parseNumber(name, item, { ...spec, default: 0 }));
}

function parseNumber(name: string, text: string, { min, allowsFraction }: NumberOption): number {
  const value = Number(text);
  const isValid =
    text.trim() !== '' && value >= min && (allowsFraction === true ? value < 1e9 : Number.isSafeInteger(value));
  if (isValid) return value;
  throw new MeasureUsageError(`--${name} ${text}: a ${allowsFraction === true ? '' : 'whole '}number from ${min} on`);
}

/** Prints the usage and exits if that is requested. Throws UsageError on invalid arguments. */
export function parseMeasureOptions<Specs extends OptionSpecs>(
  name: string,
  summary: string,
  optionSpecs: Specs,
  args: readonly string[],
): OptionValues<Specs> & OutputOptions {
  const programOptions = Object.entries(optionSpecs).map(([option, spec]) => {
    return [option, { type: 'string' as const, default: defaultOf(spec) }] as const;
  });
  const values = parseRawArgs(args, {
    ...Object.fromEntries(programOptions),
    keep: { type: 'boolean', default: false },
    json: { type: 'boolean', default: false },
    output: { type: 'string', short: 'o', default: 'table' },
    help: { type: 'boolean', short: 'h', default: false },
  });
  if (values.help === true) {
    process.stdout.write(usageOf(name, summary, optionSpecs));
    process.exit(0);
  }
  const output = String(values.output);
  if (!['table', 'json'].includes(output)) throw new MeasureUsageError(`-o ${output}: table or json`);
  const entries = Object.entries(optionSpecs).map(([option, spec]) => [
    option,
    parseValue(option, String(values[option]), spec),
  ]);
  return {
    ...(Object.fromEntries(entries) as unknown as OptionValues<Specs>),
    json: output === 'json' || values.json === true,
    keep: values.keep === true,
  };
}

function parseRawArgs(
  args: readonly string[],
  options: NonNullable<ParseArgsConfig['options']>,
): Record<string, unknown> {
  try {
    return parseArgs({ args: [...args], options }).values;
  } catch (error) {
    throw new MeasureUsageError(messageOf(error));
  }
}
