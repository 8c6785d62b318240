/** Renders the tables of docs/settings.md from the JSON Schema of the configuration. */
import { configJsonSchema } from './schema.js';

type Schema = {
  readonly description?: string;
  readonly default?: unknown;
  readonly type?: string | readonly string[];
  readonly enum?: readonly unknown[];
  readonly const?: unknown;
  readonly anyOf?: readonly Schema[];
  readonly minimum?: number;
  readonly maximum?: number;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  readonly items?: Schema;
};

const marker = '<!-- The rest of this page is written by npm run generate. -->';

const typeNames: Readonly<Record<string, string>> = { string: 'text', boolean: '`true`, `false`', object: 'object' };

const code = (value: unknown): string => `\`${typeof value === 'string' ? value : JSON.stringify(value)}\``;

function rangeOf({ minimum, maximum }: Schema): string {
  if (minimum === undefined) return '';
  const hasMaximum = maximum !== undefined && maximum < Number.MAX_SAFE_INTEGER;
  if (hasMaximum) return `, ${minimum} to ${maximum}`;
  return minimum > 0 ? `, at least ${minimum}` : '';
}

/** Only durations and sizes have two types: a number, or text with a unit. */
function valuesOf(name: string, schema: Schema): string {
  const { type } = schema;
  if (schema.anyOf !== undefined) return schema.anyOf.map((choice) => valuesOf(name, choice)).join(', or ');
  if (schema.enum !== undefined) return schema.enum.map(code).join(', ');
  if (schema.const !== undefined) return code(schema.const);
  if (type === 'array') return 'list';
  if (typeof type === 'string') return typeNames[type] ?? `${type}${rangeOf(schema)}`;
  return `${name.endsWith('Ms') ? 'duration' : 'size'}${rangeOf(schema)}`;
}

/** Keeps text such as `<bucket>` from being read as HTML, and a bar from ending the cell. */
const escaped = (text: string): string =>
  text.replace(/`[^`]*`|</g, (match) => (match === '<' ? '&lt;' : match)).replaceAll('|', '\\|');

function rowOf(path: string, schema: Schema, isRequired: boolean): string {
  const hasDefault = schema.default !== undefined && JSON.stringify(schema.default) !== '{}';
  const byDefault = hasDefault ? code(schema.default) : isRequired ? 'required' : '';
  return `| \`${path}\` | ${valuesOf(path, schema)} | ${byDefault} | ${escaped(schema.description ?? '')} |`;
}

/** The settings of an object, or of each object in a list. */
const membersOf = (schema: Schema): Schema => schema.items ?? schema;

function rowsOf({ properties = {}, required = [] }: Schema, prefix: string): readonly string[] {
  return Object.entries(properties).flatMap(([name, schema]) => [
    rowOf(`${prefix}${name}`, schema, required.includes(name)),
    ...rowsOf(schema, `${prefix}${name}.`),
  ]);
}

const tableOf = (rows: readonly string[]): string =>
  ['| setting | value | default | meaning |', '|---|---|---|---|', ...rows].join('\n');

/** Returns the page with everything after its marker replaced. */
export function withSettingsTables(page: string): string {
  const { properties = {}, required = [] } = configJsonSchema() as Schema;
  const settings = Object.entries(properties);
  const hasSection = ([, schema]: readonly [string, Schema]): boolean => membersOf(schema).properties !== undefined;
  const general = Object.fromEntries(settings.filter((setting) => !hasSection(setting)));
  const sections = settings.filter(hasSection).flatMap(([name, schema]) => {
    const isList = schema.type === 'array';
    const rows = rowsOf(membersOf(schema), isList ? `${name}[].` : `${name}.`);
    return [`## ${name}`, `${escaped(schema.description ?? '')}.`, tableOf(rows)];
  });
  const [introduction = ''] = page.split(marker);
  const parts = [`${introduction}${marker}`, '## General', tableOf(rowsOf({ properties: general, required }, ''))];
  return `${[...parts, ...sections].join('\n\n')}\n`;
}
