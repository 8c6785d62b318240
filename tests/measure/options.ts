/** The command line of a measurement program: numbers, and how the result is shown. */
import { type ParseArgsConfig, parseArgs } from 'node:util';
import { messageOf } from '../../src/base/index.js';

export type NumberOption = {
  readonly default: number;
  readonly least: number;
  readonly describe: string;
  /** Fractions are allowed. */
  readonly fraction?: boolean;
};

/** Several numbers with commas between them. */
export type ListOption = {
  readonly defaults: readonly number[];
  readonly least: number;
  readonly describe: string;
};

/** The command line is invalid. */
export class UsageError extends Error {}

export type OptionSpecs = Readonly<Record<string, NumberOption | ListOption>>;
export type OptionValues<Specs extends OptionSpecs> = {
  readonly [Name in keyof Specs]: Specs[Name] extends ListOption ? readonly number[] : number;
};
export type OutputOptions = { readonly json: boolean; readonly keep: boolean };

function usageOf(name: string, summary: string, specs: OptionSpecs): string {
  const rows: (readonly [flag: string, text: string])[] = [
    ...Object.entries(specs).map(
      ([option, spec]) =>
        [`--${option} ${'defaults' in spec ? 'N,N' : 'N'}`, `${spec.describe} (${defaultOf(spec)})`] as const,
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

const defaultOf = (spec: NumberOption | ListOption): string =>
  'defaults' in spec ? spec.defaults.join(',') : String(spec.default);

function valueFrom(name: string, text: string, spec: NumberOption | ListOption): number | readonly number[] {
  if (!('defaults' in spec)) return numberFrom(name, text, spec);
  return text.split(',').map((one) => numberFrom(name, one, { ...spec, default: 0 }));
}

function numberFrom(name: string, text: string, { least, fraction }: NumberOption): number {
  const value = Number(text);
  const isRight =
    text.trim() !== '' && value >= least && (fraction === true ? value < 1e9 : Number.isSafeInteger(value));
  if (isRight) return value;
  throw new UsageError(`--${name} ${text}: a ${fraction === true ? '' : 'whole '}number from ${least} on`);
}

/** Prints the usage and exits if that is requested. Throws UsageError on invalid arguments. */
export function optionsFrom<Specs extends OptionSpecs>(
  name: string,
  summary: string,
  specs: Specs,
  args: readonly string[],
): OptionValues<Specs> & OutputOptions {
  const numbers = Object.entries(specs).map(([option, spec]) => {
    return [option, { type: 'string' as const, default: defaultOf(spec) }] as const;
  });
  const values = parsed(args, {
    ...Object.fromEntries(numbers),
    keep: { type: 'boolean', default: false },
    json: { type: 'boolean', default: false },
    output: { type: 'string', short: 'o', default: 'table' },
    help: { type: 'boolean', short: 'h', default: false },
  });
  if (values.help === true) {
    process.stdout.write(usageOf(name, summary, specs));
    process.exit(0);
  }
  const output = String(values.output);
  if (!['table', 'json'].includes(output)) throw new UsageError(`-o ${output}: table or json`);
  const found = Object.entries(specs).map(([option, spec]) => [
    option,
    valueFrom(option, String(values[option]), spec),
  ]);
  return {
    ...(Object.fromEntries(found) as unknown as OptionValues<Specs>),
    json: output === 'json' || values.json === true,
    keep: values.keep === true,
  };
}

function parsed(args: readonly string[], options: NonNullable<ParseArgsConfig['options']>): Record<string, unknown> {
  try {
    return parseArgs({ args: [...args], options }).values;
  } catch (error) {
    throw new UsageError(messageOf(error));
  }
}
