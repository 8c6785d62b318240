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
  key: option('Column (name or number) or field that holds the key, or several, such as year,title', {
    selects: true,
    mayBeEmpty: true,
  }),
  value: option('Column or field that holds the value [default with --key: the whole row as JSON]', {
    selects: true,
    mayBeEmpty: true,
  }),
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
  rows: option('Field of a JSON object that holds the list of rows, or an object of values'),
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

const redisOptions = {
  redisDatabase: option('Database number in a Redis file [default: the first with keys]', {
    selects: true,
    parse: countFrom(0),
  }),
  redisLeftOut: option('Write each skipped Redis key, with the reason, to this file'),
};

export const importArgs = { ...formatArgs, ...parsingOptions, ...writeOptions, ...redisOptions };

export type ImportArgs = Arguments<typeof importArgs>;

export const importExamples: readonly CommandExample[] = [
  [
    'kvctl import -b cities cities.ndjson',
    'one {"key":"...","value":"..."} per line; keyB64 and valueB64 for binary data',
  ],
  ['kvctl import airports.csv --key iata --value name', 'choose the key and value columns'],
  ['kvctl import people.csv --key id --types auto', 'store each row as JSON, with numbers that an index can compare'],
  ['kvctl import films.csv --key year,title', 'join two columns to keys such as 1933/King Kong'],
  ['kvctl import cities.txt --no-header --key 1 --value 2', 'import a table without a header'],
  ['kvctl import prices.csv --key id --types auto --decimal-comma', 'read 1,5 as a number'],
  ['kvctl import page.json --rows result.items --key user.id', 'take the rows and their keys from nested fields'],
  ['kvctl import dump.rdb --redis-left-out skipped.ndjson', 'import the strings of a Redis dump, and list the rest'],
];

export const importEpilogue = `Formats:
  ndjson    one JSON object after another; each is a row
  csv, tsv  a table; the file of kvctl export needs no options
  json      a list of rows, also inside an object such as {"data": [...]}, or an object of values
  map       any JSON object; each field becomes a key
  etcd      etcdctl get --prefix "" -w json; pairs with a lease are skipped
  consul    consul kv export; flags are not imported
  redis     an RDB dump of Redis up to 8.8 or Valkey up to 9.1; only the strings of one database, \
with their TTLs. For an append-only file, make a dump with redis-cli --rdb dump.rdb

Without --key, a row must have the fields of an export (or the _id of mongoexport):
  key, value        text; in JSON the value may be of any type, and is stored as written
  keyB64, valueB64  bytes in base64
  encoding          utf8, base64 or hex, or one each for key and value: utf8/base64
  ttl, ttlMs        the TTL from now: 1h, or milliseconds; -1 for none; empty for the bucket's
  expiresAtMs       the expiry time in milliseconds since 1970; empty for none
  siblings          the concurrent values of a leaderless key

Keys of several columns:
  The cells are joined with /. Inside a cell, / becomes %2F and % becomes %25, so that different \
rows get different keys. An empty cell stays empty, with a warning. If a column has the name \
"year,title", --key means that column.

Tables:
  Cells are text unless you pass --types. With auto, a column stays text if any cell may be a code \
(007, +47, 1e5, more than 15 digits), and an empty cell among numbers becomes null. In a column \
whose type you name, NA and NULL become null too, and a cell of another type is an invalid record.
  Titles and # comments above the header are skipped and reported. So is a last row that begins \
with a word such as Total and holds the sums of its columns, unless you pass --to-line or --value.
  If the header has a space after each delimiter, that space is dropped in every row, unless you pass --delimiter.
  A tab-separated file is read literally, unless it clearly uses CSV quoting.

Invalid records:
  The first one stops the import, and the records before it stay stored. If the cluster refuses a \
record, some later ones may be stored too. Importing a file again is safe, also for counters, sets \
and maps. With --skip-errors, repair that file and import it with the same options, except those \
that count lines. A missing column, a record above 8 MiB or a wrong encoding always stops.

Exit code 8:
  The import, or its dry run, reached the end but did not keep everything: rows share a key, \
or the source has data that cannot be imported, such as Redis hashes. The records that --skip-errors copies to its \
file count as kept.

With -o json, the rows in "read" are divided among these fields:
  stored      supplied the final value of a key
  replaced    have the key of a later row
  putAside    were rejected, and went to the file of --skip-errors
  present     were skipped by --if-absent
  expired     had already expired
  leftOut     were skipped for other reasons, which it names
  unfinished  were not confirmed when the import stopped`;
