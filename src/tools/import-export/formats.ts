/** Detects the format of an input file and opens the matching reader. */

import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { RingraftError } from '../../base/index.js';
import { isFileDescriptorPath } from './files/existing-file.js';
import { formatOfPath } from './files/file-name.js';
import { decompress, detectEncoding, looksLikeMarkup, textOf } from './files/input.js';
import { readTwice } from './files/read-twice.js';
import { type JsonOptions, openJson, warnOfUnusedColumns } from './json/json-formats.js';
import type { ImportSource } from './record.js';
import { refuseAppendOnlyPath } from './redis/redis-append-only.js';
import { isRedisFile, readRedis } from './redis/redis-file.js';
import { refuseIfUnrelatedFile } from './redis/skipped-keys.js';
import type { TableOptions } from './table/table-layout.js';
import { openTable, type Rereading } from './table/table-records.js';
import { openTypedTable, type TextPasses } from './table/typed-table.js';

export const importFormats = ['ndjson', 'csv', 'tsv', 'json', 'map', 'etcd', 'consul', 'redis'] as const;
type ImportFormat = (typeof importFormats)[number];

export type ImportOptions = JsonOptions &
  TableOptions & {
    /** If undefined, the format is detected from the file's content and name. */
    readonly format: ImportFormat | undefined;
    readonly path: string | undefined;
    /** The character encoding. If undefined, it is detected: see `detectEncoding`. */
    readonly encoding: string | undefined;
    readonly redisDatabase: number | undefined;
    readonly redisLeftOut?: string | undefined;
  };

const tableFlags = {
  delimiter: '--delimiter',
  quoting: '--quoting',
  hasHeading: '--header or --no-header',
  columns: '--columns',
  skipLines: '--skip-lines',
  toLine: '--to-line',
  comment: '--comment',
  types: '--types',
  hasDecimalComma: '--decimal-comma',
} as const satisfies Record<keyof TableOptions, string>;

/** Returns the first table-only flag that the user gave. */
const tableFlagIn = (options: TableOptions): string | undefined =>
  Object.entries(tableFlags).find(([name]) => options[name as keyof TableOptions] !== undefined)?.[1];

function refuseFlag(flag: string | undefined, applicableFormat: string, formatName: string): void {
  if (flag !== undefined)
    throw new RingraftError('BAD_REQUEST', `${flag} applies only to ${applicableFormat}, not to ${formatName}`);
}

const rowsFlagIn = ({ rows }: JsonOptions): string | undefined => (rows === undefined ? undefined : '--rows');

/** A Redis dump defines its own keys and values. */
function refuseTableAndJsonOptions(options: ImportOptions): void {
  const formatName = 'a Redis dump';
  refuseFlag(tableFlagIn(options), 'tables', formatName);
  refuseFlag(rowsFlagIn(options), 'JSON', formatName);
  warnOfUnusedColumns(formatName, options);
}

async function createRereader(path: string | undefined, encoding: string): Promise<Rereading['reread']> {
  if (
    path === undefined ||
    path === '-' ||
    isFileDescriptorPath(path) ||
    !(await stat(path).catch(() => undefined))?.isFile()
  )
    return undefined;
  return async function* () {
    const input = createReadStream(path);
    try {
      yield* textOf((await decompress(input)).stream, encoding);
    } finally {
      input.destroy();
    }
  };
}

/** Reads only enough of the input to detect its format. The records are read lazily. */
export async function openRecords(input: AsyncIterable<Uint8Array>, options: ImportOptions): Promise<ImportSource> {
  await refuseAppendOnlyPath(options.path);
  const { head, stream } = await decompress(input);
  if (isRedisFile(head)) {
    refuseTableAndJsonOptions(options);
    if (options.redisLeftOut !== undefined) await refuseIfUnrelatedFile(options.redisLeftOut);
    return { description: 'a Redis file', records: readRedis(stream, options), isBinary: true };
  }
  const { format } = options;
  if (format === 'redis' || options.redisLeftOut !== undefined) {
    throw new RingraftError(
      'BAD_REQUEST',
      'the file is not a Redis dump (RDB), which --format redis and --redis-left-out require',
    );
  }
  if (options.redisDatabase !== undefined)
    options.notify('--redis-database is ignored, because the file is not a Redis dump');
  const encoding = detectEncoding(head, options.encoding);
  const headText = new TextDecoder(encoding).decode(head, { stream: true });
  // A value may have a zero byte, but a header has none, and neither has text in a single-byte encoding.
  if (/^[^\n]*\0/.test(headText) || (headText.includes('\0') && headText.includes('\ufffd'))) {
    const advice = 'Export the data as CSV or JSON, as `etcdctl get --prefix "" -w json` does for etcd';
    throw new RingraftError('BAD_REQUEST', `the file is binary, and not a Redis dump. ${advice}`);
  }
  if (options.skipLines === undefined && looksLikeMarkup(headText)) {
    const hint = 'A download may have returned an error page or a preview: download the raw file';
    throw new RingraftError('BAD_REQUEST', `the file is an HTML page or XML, which cannot be imported. ${hint}`);
  }
  const reread = await createRereader(options.path, encoding);
  const readTwoPasses = async (): Promise<TextPasses> => {
    const passes = await readTwice(stream, reread === undefined ? undefined : options.path);
    return {
      first: textOf(passes.first, encoding),
      second: textOf(passes.second, encoding),
      close: () => passes.close(),
    };
  };
  const openedSource = await openText({ readOnce: () => textOf(stream, encoding), readTwoPasses }, headText, format, {
    ...options,
    reread,
  });
  if (encoding === 'utf-8') return openedSource;
  // The rejects file is written in UTF-8. It starts with a byte-order mark, which overrides --encoding, so that the
  // file can be imported with the same options.
  const byteOrderMark = options.encoding === undefined ? '' : '\ufeff';
  const rejectsFraming = {
    ...openedSource.rejectsFraming,
    opening: `${byteOrderMark}${openedSource.rejectsFraming?.opening ?? ''}`,
  };
  return { ...openedSource, description: `${openedSource.description} in ${encoding}`, rejectsFraming };
}

/** The text of the input. Only one of the two functions may be called. */
type TextInput = { readonly readOnce: () => AsyncIterable<string>; readonly readTwoPasses: () => Promise<TextPasses> };

async function openText(
  text: TextInput,
  headText: string,
  requestedFormat: Exclude<ImportFormat, 'redis'> | undefined,
  options: ImportOptions & Rereading,
): Promise<ImportSource> {
  const format = requestedFormat ?? formatOfPath(options.path);
  const tableFlag = tableFlagIn(options);
  // `--types` does not make a table of JSON, which has types of its own.
  const looksLikeJson = /^\s*([{[]|$)/.test(headText) && tableFlagIn({ ...options, types: undefined }) === undefined;
  if (format !== 'csv' && format !== 'tsv' && (format !== undefined || looksLikeJson)) {
    refuseFlag(tableFlag, 'tables', format === undefined ? 'JSON' : `the format ${format}`);
    if (requestedFormat !== undefined && requestedFormat !== 'json')
      refuseFlag(rowsFlagIn(options), 'JSON', `the format ${requestedFormat}`);
    return openJson(text.readOnce(), headText, format, options);
  }
  refuseFlag(rowsFlagIn(options), 'JSON', 'a table');
  const delimiter = options.delimiter ?? (format === 'tsv' ? '\t' : undefined);
  const tableOptions = {
    ...options,
    delimiter,
    quoting: options.quoting ?? (requestedFormat === 'csv' ? 'csv' : undefined),
  };
  return options.types?.isAuto === true
    ? openTypedTable(await text.readTwoPasses(), tableOptions)
    : openTable(text.readOnce(), tableOptions);
}
