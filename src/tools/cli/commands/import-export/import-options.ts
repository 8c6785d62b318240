/** The arguments, options and examples of `kvctl import`. */
import { importFormats, quotings } from '../../../import-export/index.js';
import type { Argv } from '../../frame/yargs.js';

/** The file, its format, and where its keys and values are. */
const withFormatOptions = (parser: Argv): Argv =>
  parser
    .positional('file', { type: 'string', describe: 'Input file, optionally gzipped; - is standard input' })
    .option('format', {
      choices: importFormats,
      describe: 'Input format [default: detected from the content and the file name]',
    })
    .option('key', {
      type: 'string',
      requiresArg: true,
      describe: 'Column (name or number) or field that holds the key',
    })
    .option('value', {
      type: 'string',
      requiresArg: true,
      describe: 'Column or field that holds the value [default with --key: the whole row as JSON]',
    });

/** How the text of a table or JSON file is read. */
const withParsingOptions = (parser: Argv): Argv =>
  parser
    .option('types', {
      type: 'string',
      requiresArg: true,
      describe:
        'JSON types of the columns of a table: auto, or a list such as age:number,active:boolean or auto,zip:string [default: all strings]',
    })
    .option('decimal-comma', { type: 'boolean', describe: 'With --types, read 1,5 as the number 1.5' })
    .option('delimiter', {
      type: 'string',
      requiresArg: true,
      describe: 'Column delimiter [default: comma, semicolon, tab or |]',
    })
    .option('quoting', {
      choices: quotings,
      describe:
        'Quoting style; use backslash for PostgreSQL and MySQL dumps [default: csv; with tabs, none unless detected]',
    })
    .option('header', {
      alias: 'heading',
      type: 'boolean',
      describe: 'The first row is a header; with --no-header the columns are named 1, 2, ...',
    })
    .option('columns', {
      type: 'string',
      requiresArg: true,
      describe: 'Column names for a table without a header, such as id,name',
    })
    .option('skip-lines', {
      type: 'string',
      requiresArg: true,
      describe: 'Number of lines to skip before the table',
    })
    .option('to-line', {
      type: 'string',
      requiresArg: true,
      describe: 'Last line of a table to import, to skip a footer',
    })
    .option('comment', {
      type: 'string',
      requiresArg: true,
      describe: "Skip the lines of a table that begin with this text, such as '#'",
    })
    .option('rows', {
      type: 'string',
      requiresArg: true,
      describe: 'Field of a JSON object that holds the array of rows',
    })
    .option('encoding', {
      type: 'string',
      requiresArg: true,
      describe: 'Character encoding, such as windows-1252 [default: UTF-8, or as the byte-order mark says]',
    });

/** Which records are imported, and how they are written. */
const withWriteOptions = (parser: Argv): Argv =>
  parser
    .option('prefix', { alias: 'p', type: 'string', requiresArg: true, describe: 'Import only keys with this prefix' })
    .option('add-prefix', { type: 'string', requiresArg: true, describe: 'Prepend this prefix to each key' })
    .option('if-absent', { type: 'boolean', describe: 'Do not overwrite existing keys' })
    .option('dry-run', {
      type: 'boolean',
      describe: 'Check the file against the bucket and show what would be imported, without storing anything',
    })
    .option('skip-errors', {
      type: 'string',
      requiresArg: true,
      describe: 'Write invalid records to this file and continue; its previous content is moved to FILE.~1~',
    })
    .option('from-line', {
      type: 'string',
      requiresArg: true,
      describe: 'Start at this line, to resume an interrupted import',
    })
    .option('max-rate', { type: 'string', requiresArg: true, describe: 'Maximum records per second' });

/** The sources that are other stores: Redis and JetStream. */
const withForeignStoreOptions = (parser: Argv): Argv =>
  parser
    .option('redis-database', {
      type: 'string',
      requiresArg: true,
      describe: 'Database number in a Redis file [default: the first with keys]',
    })
    .option('redis-left-out', {
      type: 'string',
      requiresArg: true,
      describe: 'Write each skipped Redis key, with the reason, to this file',
    })
    .option('from-nats-kv', {
      type: 'string',
      requiresArg: true,
      describe: 'Import this JetStream key-value bucket instead of a file',
    })
    .option('from-server', {
      type: 'string',
      requiresArg: true,
      describe:
        'NATS URL for --from-nats-kv, or a name under "remotes" in --config [default: the servers of the cluster]',
    });

export const withImportOptions = (parser: Argv): Argv =>
  withForeignStoreOptions(withWriteOptions(withParsingOptions(withFormatOptions(parser))))
    .example(
      '$0 import -b cities cities.ndjson',
      'one {"key":"...","value":"..."} per line; keyB64 and valueB64 for binary data',
    )
    .example('$0 import airports.csv --key iata --value name', 'choose the key and value columns')
    .example(
      '$0 import people.csv --key id --types auto',
      'store each row as JSON, with numbers that an index can compare',
    )
    .example('$0 import cities.txt --no-header --key 1 --value 2', 'import a table without a header');
