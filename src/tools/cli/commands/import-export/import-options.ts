/** The arguments, options and examples of `kvctl import`. */
import { RingraftError } from '../../../../base/index.js';
import { importFormats, quotings } from '../../../import-export/index.js';
import { type Arguments, choice, listOption, option, optionalFlag, optionalOperand } from '../../frame/arguments.js';
import type { CommandExample } from '../../frame/command.js';
import { countFrom } from '../../options/parsers.js';

function parseDelimiter(text: string): string {
  if (text === '\\t' || text.toLowerCase() === 'tab') return '\t';
  if (/^[^"\\\r\n]+$/.test(text)) return text;
  const rule = '`tab`, or one or more characters other than a quotation mark, backslash or line break';
  throw new RingraftError('BAD_REQUEST', `invalid --delimiter ${JSON.stringify(text)}: it must be ${rule}`);
}

function parseComment(text: string): string {
  if (text !== '') return text;
  throw new RingraftError('BAD_REQUEST', "--comment must not be empty. Put # in quotes: --comment '#'");
}

/** The file, its format, and where its keys and values are. */
const formatArgs = {
  file: optionalOperand('Input file, optionally gzipped; - is standard input'),
  format: choice('Input format [default: detected from the content and the file name]', importFormats),
  key: option('Column (name or number) or field that holds the key', { selects: true }),
  value: option('Column or field that holds the value [default with --key: the whole row as JSON]', { selects: true }),
};

/** How the text of a table or JSON file is read. */
const parsingOptions = {
  types: listOption(
    'JSON types of the columns of a table: auto, or a list such as age:number,active:boolean or auto,zip:string [default: all strings]',
  ),
  decimalComma: optionalFlag('With --types, read 1,5 as the number 1.5'),
  delimiter: option('Column delimiter [default: comma, semicolon, tab or |]', { parse: parseDelimiter }),
  quoting: choice(
    'Quoting style; use backslash for PostgreSQL and MySQL dumps [default: csv; with tabs, none unless detected]',
    quotings,
  ),
  header: optionalFlag('The first row is a header; with --no-header the columns are named 1, 2, ...', {
    alias: 'heading',
  }),
  columns: listOption('Column names for a table without a header, such as id,name'),
  skipLines: option('Number of lines to skip before the table', { parse: countFrom(0) }),
  toLine: option('Last line of a table to import, to skip a footer', { parse: countFrom(1) }),
  comment: option("Skip the lines of a table that begin with this text, such as '#'", { parse: parseComment }),
  rows: option('Field of a JSON object that holds the array of rows'),
  encoding: option('Character encoding, such as windows-1252 [default: UTF-8, or as the byte-order mark says]'),
};

/** Which records are imported, and how they are written. */
const writeOptions = {
  prefix: option('Import only keys with this prefix', { alias: 'p', selects: true }),
  addPrefix: option('Prepend this prefix to each key'),
  ifAbsent: optionalFlag('Do not overwrite existing keys'),
  dryRun: optionalFlag('Check the file against the bucket and show what would be imported, without storing anything'),
  skipErrors: option('Write invalid records to this file and continue; its previous content is moved to FILE.~1~'),
  fromLine: option('Start at this line, to resume an interrupted import', { parse: countFrom(1) }),
  maxRate: option('Maximum records per second', { parse: countFrom(1) }),
};

/** The sources that are other stores: Redis and JetStream. */
const foreignStoreOptions = {
  redisDatabase: option('Database number in a Redis file [default: the first with keys]', {
    selects: true,
    parse: countFrom(0),
  }),
  redisLeftOut: option('Write each skipped Redis key, with the reason, to this file'),
  fromNatsKv: option('Import this JetStream key-value bucket instead of a file', { selects: true }),
  fromServer: option(
    'NATS URL for --from-nats-kv, or a name under "remotes" in --config [default: the servers of the cluster]',
  ),
};

export const importArgs = { ...formatArgs, ...parsingOptions, ...writeOptions, ...foreignStoreOptions };

export type ImportArgs = Arguments<typeof importArgs>;

export const importExamples: readonly CommandExample[] = [
  [
    'kvctl import -b cities cities.ndjson',
    'one {"key":"...","value":"..."} per line; keyB64 and valueB64 for binary data',
  ],
  ['kvctl import airports.csv --key iata --value name', 'choose the key and value columns'],
  ['kvctl import people.csv --key id --types auto', 'store each row as JSON, with numbers that an index can compare'],
  ['kvctl import cities.txt --no-header --key 1 --value 2', 'import a table without a header'],
];
