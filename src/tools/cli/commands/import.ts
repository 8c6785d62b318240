/** kvctl import: bulk-loads a bucket from a file, from standard input or from a JetStream key-value bucket. */
import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import { Readable } from 'node:stream';
import { afterEffect, mapKey, messageOf, RingraftError } from '../../../base/index.js';
import { counted, formatBytes, formatCount, parseCount } from '../../../base/text/index.js';
import type { JetStreamEntry } from '../../../client/connection/index.js';
import { parseSource, uniqueValuesOf } from '../../../protocol/indexes/index.js';
import { isKeptUnique, type MapBucket } from '../../../protocol/wire/index.js';
import {
  Account,
  type Balance,
  balanceText,
  chosen,
  DistinctKeys,
  type Groups,
  type ImportedRecord,
  type ImportFormat,
  type ImportOptions,
  importFormats,
  inGroups,
  isBad,
  isFaultOfInput,
  leftOutReasons,
  mergedKinds,
  type Opened,
  openRecords,
  type Parsed,
  type Quoting,
  quotings,
  RejectsFile,
  refuseTextOptions,
  type Stored,
  storeRecords,
  whole,
  withFirstKey,
  withoutKey,
} from '../../import-export/index.js';
import { exitCodes, json, type Progress, startProgress, write } from '../../terminal/index.js';
import { type Arguments, type Command, flag, optionalText, texts } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import { keyFields, valueFields } from '../parts/key-options.js';
import { refuseUrls } from '../parts/local-file.js';
import { bucketOf } from '../parts/merge-kind.js';

async function openInput(context: Context, path: string | undefined): Promise<{ input: Readable; total?: number }> {
  if (path === undefined || path === '-') return { input: Readable.from(context.io.in) };
  try {
    const found = await stat(path);
    const input = createReadStream(path);
    await new Promise((opened, reject) => input.once('open', opened).once('error', reject));
    // A pipe or a device has no size.
    return found.isFile() && found.size > 0 ? { input, total: found.size } : { input };
  } catch (cause) {
    throw new RingraftError('BAD_REQUEST', `cannot read ${path}: ${messageOf(cause)}`, { cause });
  }
}

/** Passes the input through and reports its bytes to the progress bar. */
async function* watched(input: Readable, progress: Progress): AsyncGenerator<Uint8Array> {
  for await (const chunk of input as AsyncIterable<Uint8Array>) {
    progress.advance(chunk.length);
    yield chunk;
  }
}

const optionalCount = (args: Arguments, name: string, option: string, min: number): number | undefined => {
  const text = optionalText(args, name);
  return text === undefined ? undefined : parseCount(text, option, min);
};

const fromLineIn = (args: Arguments): number => optionalCount(args, 'fromLine', '--from-line', 1) ?? 1;

const optionalKey = (context: Context, args: Arguments, name: string): Buffer | undefined => {
  const text = optionalText(args, name);
  return text === undefined ? undefined : context.key(text);
};

function delimiterIn(args: Arguments): string | undefined {
  const text = optionalText(args, 'delimiter');
  if (text === '\\t' || text?.toLowerCase() === 'tab') return '\t';
  if (text === undefined || /^[^"\\\r\n]+$/.test(text)) return text;
  const rule = 'one or more characters without quotation mark, backslash and line end, or `tab`';
  throw new RingraftError('BAD_REQUEST', `--delimiter is ${rule}, not ${JSON.stringify(text)}`);
}

/** Collects what the import reports when it ends. */
type ImportReport = {
  readonly notes: string[];
  readonly account: Account;
  /** Called once keys are or may be stored, so that no later error claims `happened: no`. */
  readonly onEffect: () => void;
};

type Work = ImportReport & {
  readonly opened: Opened;
  readonly records: Groups;
  readonly aside: RejectsFile | undefined;
  /** Counts distinct keys. The key of every write is added to it. */
  readonly keys: DistinctKeys;
};

function importOptions(context: Context, args: Arguments, { notes, account }: ImportReport): ImportOptions {
  return {
    format: optionalText(args, 'format') as ImportFormat | undefined,
    path: optionalText(args, 'file'),
    encoding: optionalText(args, 'encoding'),
    key: optionalText(args, 'key'),
    value: optionalText(args, 'value'),
    delimiter: delimiterIn(args),
    quoting: optionalText(args, 'quoting') as Quoting | undefined,
    hasHeading: args.header === undefined ? undefined : flag(args, 'header'),
    columns: args.columns === undefined ? undefined : texts(args, 'columns').map((name) => name.trim()),
    skipLines: optionalCount(args, 'skipLines', '--skip-lines', 0),
    rows: optionalText(args, 'rows'),
    fromLine: fromLineIn(args),
    keyEncoding: context.args.keyEncoding,
    valueEncoding: context.args.valueEncoding,
    redisDatabase: optionalCount(args, 'redisDatabase', '--redis-database', 0),
    redisLeftOut: optionalText(args, 'redisLeftOut'),
    nowMs: context.clock.wallMs(),
    note: (text) => notes.push(text),
    onLeftOut: (reason, rows) => {
      account.countRead(rows);
      account.leaveOut(reason, rows);
    },
  };
}

/** Numbers the JetStream entries. An entry's number is used where a file would have a line number. */
async function* numbered(entries: AsyncIterable<JetStreamEntry>): AsyncGenerator<Parsed> {
  let line = 0;
  for await (const entry of entries) yield { ...entry, line: ++line };
}

async function runImport(context: Context, args: Arguments): Promise<number> {
  let hasEffect = false;
  const onEffect = (): void => {
    hasEffect = true;
  };
  try {
    return await importSource(context, args, { notes: [], account: new Account(), onEffect });
  } catch (error) {
    throw hasEffect ? afterEffect(error, undefined, { isPartlyStored: true }) : error;
  }
}

async function importSource(context: Context, args: Arguments, report: ImportReport): Promise<number> {
  refuseUrls(args, ['file', 'skipErrors', 'redisLeftOut']);
  const options = importOptions(context, args, report);
  const outputs = [options.redisLeftOut, optionalText(args, 'skipErrors')].map((path) => path && resolve(path));
  if (outputs[0] !== undefined && outputs[0] === outputs[1] && !outputs[0].startsWith('/dev/')) {
    throw new RingraftError('BAD_REQUEST', '--skip-errors and --redis-left-out need a file each');
  }
  const natsBucket = optionalText(args, 'fromNatsKv');
  if (natsBucket !== undefined) {
    if (args.file !== undefined) throw new RingraftError('BAD_REQUEST', 'a file and --from-nats-kv: one of them');
    refuseTextOptions('a bucket of JetStream', options);
    const entries = context.jetStream(natsBucket, optionalText(args, 'fromServer'));
    const progress = startProgress(context.io, 'importing', undefined, 'keys');
    return importAll(
      context,
      args,
      { what: `bucket ${natsBucket} of JetStream`, records: inGroups(numbered(entries)) },
      progress,
      report,
    );
  }
  const { input, total } = await openInput(context, optionalText(args, 'file'));
  const progress = startProgress(context.io, 'importing', total, 'bytes');
  try {
    const opened = await openRecords(watched(input, progress), options);
    return await importAll(context, args, opened, progress, report);
  } finally {
    progress.stop();
    input.destroy();
  }
}

async function importAll(
  context: Context,
  args: Arguments,
  opened: Opened,
  progress: Progress,
  report: ImportReport,
): Promise<number> {
  const { err } = context.io;
  const choice = {
    fromLine: fromLineIn(args),
    prefix: optionalKey(context, args, 'prefix'),
    addPrefix: optionalKey(context, args, 'addPrefix'),
    skipsErrors: args.skipErrors !== undefined,
  };
  const asidePath = optionalText(args, 'skipErrors');
  const aside =
    asidePath === undefined ? undefined : await RejectsFile.open(asidePath, optionalText(args, 'file'), opened);
  const keys = await DistinctKeys.create();
  let code: number | undefined;
  try {
    const all = whole(aside?.paced(opened.records) ?? opened.records, (text) => report.notes.push(text));
    const work = { ...report, opened, records: chosen(all, choice, report.account), aside, keys };
    code = flag(args, 'dryRun') ? await describe(context, work) : await store(context, args, work, progress);
    return code;
  } finally {
    progress.stop();
    keys.close();
    for (const text of report.notes) err.write(`${text}\n`);
    const hasAllRows = !flag(args, 'dryRun') && choice.fromLine === 1 && choice.prefix === undefined;
    const isOk = code === exitCodes.ok;
    const isIdle = report.account.isEmpty && !(isOk && (args.file ?? args.fromNatsKv) !== undefined);
    await aside?.close(err, { hasStoredAll: isOk && hasAllRows, isIdle });
  }
}

type Counts = Pick<Stored, 'stored' | 'replaced' | 'present' | 'expired'>;

/** Accounts for every row read. If a key was written several times, all writes but the last count as replaced. */
function balanceOf({ account, keys, aside, notes }: Work, counts: Counts, isFinished: boolean): Balance {
  const stored = keys.count();
  if (keys.failure !== undefined) {
    notes.push(`rows that were replaced may be counted as stored, since TMPDIR cannot be written: ${keys.failure}`);
  }
  const replaced = counts.replaced + counts.stored - stored;
  const balance = account.balance({ ...counts, stored, replaced, putAside: aside?.count ?? 0 }, isFinished);
  const outside = balance.leftOut[leftOutReasons.prefix];
  if (outside !== undefined) notes.push(`left out: ${counted(outside, 'key')} that begin otherwise`);
  return balance;
}

/** The fields for `-o json`. As in release 0.2, `present` and `expired` are omitted when they are 0. */
function balanceFields({ present, expired, unfinished, ...others }: Balance): object {
  return {
    ...others,
    ...Object.fromEntries(Object.entries({ present, expired, unfinished }).filter(([, rows]) => rows > 0)),
  };
}

function uniqueValuesIn(bucket: MapBucket | undefined): ((record: ImportedRecord) => readonly string[]) | undefined {
  const sources = (bucket?.indexes ?? []).filter(isKeptUnique).map(({ on }) => parseSource(on));
  if (sources.length === 0) return undefined;
  return ({ key, value }) =>
    uniqueValuesOf(sources, key, value).flatMap(({ entries }, at) => entries.map((entry) => `${at} ${mapKey(entry)}`));
}

async function store(context: Context, args: Arguments, work: Work, progress: Progress): Promise<number> {
  const { io } = context;
  const { aside, keys } = work;
  const client = await context.connectKeys();
  const maxRate = optionalCount(args, 'maxRate', '--max-rate', 1);
  const started = performance.now();
  const isApplication = (await context.connectApplication()) !== undefined;
  const { key: first, groups: records } = isApplication ? await withFirstKey(work.records) : { groups: work.records };
  const bucket = await bucketOf(context, first);
  const merge = bucket?.merging?.kind;
  // The line to resume from is known only when the writes in flight have ended.
  context.outlastInterrupt();
  const done = await storeRecords(client, context.args.bucket, records, {
    timeoutMs: Math.max(context.timeoutMs, 30_000),
    signal: io.signal,
    putAside: aside?.take,
    onStored: (stored) => {
      for (const { key } of stored) keys.add(key);
    },
    ifAbsent: flag(args, 'ifAbsent'),
    merge: mergedKinds.find((kind) => kind === merge),
    holdsSiblings: merge === 'siblings',
    uniqueValuesOf: uniqueValuesIn(bucket),
    pace: maxRate === undefined ? undefined : { maxRate, pause: (ms) => context.pause(ms) },
    wallMs: () => context.clock.wallMs(),
  });
  progress.stop();
  const balance = balanceOf(work, done, done.failure === undefined && !io.signal.aborted);
  const { stored, present, expired } = balance;
  const hasEffect = stored > 0 || done.hasUnknownWrites;
  if (hasEffect) work.onEffect();
  const advice = hasEffect ? resumeAdvice(stored, done, balance.putAside > 0) : 'nothing was stored';
  if (done.failure !== undefined) {
    io.err.write(balance.read === 0 ? `${advice}\n` : `${balanceText(balance)}\n${advice}\n`);
    throw done.failure;
  }
  const seconds = (performance.now() - started) / 1000;
  if (context.args.output === 'json')
    await write(io.out, json({ imported: stored, seconds, ...balanceFields(balance) }));
  const rate = formatCount(stored / Math.max(seconds, 0.001));
  io.err.write(`imported ${counted(stored, 'key')} in ${seconds.toFixed(1)} s (${rate}/s)\n${balanceText(balance)}\n`);
  if (present > 0) io.err.write(`left as they were: ${counted(present, 'key')} that were there\n`);
  if (expired > 0) io.err.write(`left out: ${counted(expired, 'key')} whose time to live was over\n`);
  if (!io.signal.aborted) return exitCodes.ok;
  io.err.write(`${advice}\n`);
  return exitCodes.interrupted;
}

/** An import that resumes at a fault in the input would fail again, so the advice asks for the repair first. */
function repairFor(failure: unknown): string {
  if (!isFaultOfInput(failure)) return '';
  const { line } = failure.fields;
  return `, once ${line === undefined ? 'the error' : `line ${line}`} is repaired`;
}

function resumeAdvice(stored: number, done: Stored, hasAside: boolean): string {
  const { allBefore, lastStoredLine, hasUnknownWrites, failure } = done;
  if (stored === 0) return 'stopped: no record is confirmed as stored. To import the file again is safe';
  const aside = hasAside ? ', with another file for --skip-errors' : '';
  const from = allBefore > 1 ? `; --from-line ${allBefore} goes on from there${aside}${repairFor(failure)}` : '';
  const line = `line ${formatCount(allBefore)}`;
  const hasLater = lastStoredLine >= allBefore;
  const later = `. Every record before ${line} is done, and some from there on ${hasLater ? 'are' : 'may be'} stored too`;
  const which = hasLater || hasUnknownWrites ? later : `, all before ${line}`;
  return `stopped: ${counted(stored, 'record')} stored${which}. To import the file again is safe${from}`;
}

const maxShownRecords = 3;

const maxShownText = 60;

/** The dry run: reports what would be stored, without connecting to the cluster. */
async function describe(context: Context, work: Work): Promise<number> {
  const { opened, records, aside, keys } = work;
  const first: ImportedRecord[] = [];
  let [count, bytes, expired] = [0, 0, 0];
  for await (const group of records) {
    if (context.io.signal.aborted) return exitCodes.interrupted;
    for (const record of group) {
      if (isBad(record) || record.key.length === 0) {
        const bad = isBad(record) ? record : withoutKey(record);
        if (aside === undefined) throw bad.error;
        aside.take(bad);
        continue;
      }
      count++;
      if (record.expiresAtMs !== undefined && record.expiresAtMs <= context.clock.wallMs()) expired++;
      else keys.add(record.key);
      bytes += record.key.length + record.value.length;
      if (first.length < maxShownRecords) first.push(record);
    }
  }
  const balance = balanceOf(work, { stored: count - expired, replaced: 0, present: 0, expired }, true);
  const { out } = context.io;
  const shown = (text: string): string => {
    const written = JSON.stringify(text);
    return written.length > maxShownText ? `${written.slice(0, maxShownText)}...` : written;
  };
  if (context.args.output === 'json') {
    const some = first.map((record) => ({ ...keyFields(record.key), ...valueFields(record.value) }));
    await write(out, json({ is: opened.what, records: count, bytes, first: some, ...balanceFields(balance) }));
    return exitCodes.ok;
  }
  const lines = first.map(({ key, value }) => `  ${shown(context.keyText(key))} = ${shown(context.valueText(value))}`);
  await write(out, `${opened.what}: ${counted(count, 'record')}, ${formatBytes(bytes)}\n${lines.join('\n')}\n`);
  context.io.err.write(`${balanceText(balance, 'to store')}\nnothing was stored: --dry-run\n`);
  return exitCodes.ok;
}

export const importCommand: Command = {
  command: 'import [file]',
  describe: 'Import keys from a file or JetStream bucket (reads standard input by default)',
  builder: (parser) =>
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
      })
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
      .option('rows', {
        type: 'string',
        requiresArg: true,
        describe: 'Field of a JSON object that holds the array of rows',
      })
      .option('encoding', {
        type: 'string',
        requiresArg: true,
        describe: 'Character encoding, such as windows-1252 [default: UTF-8, or as the byte-order mark says]',
      })
      .option('prefix', { alias: 'p', type: 'string', requiresArg: true, describe: 'Only keys with this prefix' })
      .option('add-prefix', { type: 'string', requiresArg: true, describe: 'Prepend this prefix to each key' })
      .option('if-absent', { type: 'boolean', describe: 'Do not overwrite existing keys' })
      .option('dry-run', { type: 'boolean', describe: 'Show what would be imported, without storing anything' })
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
      .option('max-rate', { type: 'string', requiresArg: true, describe: 'Maximum records per second' })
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
      })
      .example(
        '$0 import -b cities cities.ndjson',
        'one {"key":"...","value":"..."} per line; keyB64 and valueB64 for binary data',
      )
      .example('$0 import airports.csv --key iata --value name', 'choose the key and value columns')
      .example('$0 import cities.txt --no-header --key 1 --value 2', 'import a table without a header'),
  run: runImport,
};
