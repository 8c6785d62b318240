/** kvctl import: bulk-loads a bucket from a file, from standard input or from a JetStream key-value bucket. */
import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import { Readable } from 'node:stream';
import { afterEffect, mapKey, messageOf, RingraftError } from '../../../base/index.js';
import { counted, formatCount, parseCount } from '../../../base/text/index.js';
import type { JetStreamEntry } from '../../../client/connection/index.js';
import { parseSource, uniqueValuesOf } from '../../../protocol/indexes/index.js';
import { isKeptUnique, type MapBucket } from '../../../protocol/wire/index.js';
import {
  Account,
  type Balance,
  balanceText,
  chosen,
  DistinctKeys,
  DryRunClient,
  type Groups,
  type ImportedRecord,
  type ImportFormat,
  type ImportOptions,
  inGroups,
  isFaultOfInput,
  leftOutReasons,
  mergedKinds,
  type Opened,
  openRecords,
  type Parsed,
  parseTypes,
  type Quoting,
  RejectsFile,
  refuseTextOptions,
  type Stored,
  type StoreOptions,
  storeRecords,
  whole,
  withFirstKey,
} from '../../import-export/index.js';
import { exitCodes, inLines, json, type Progress, startProgress, write } from '../../terminal/index.js';
import { type Arguments, type Command, flag, optionalText, texts } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import { namesOtherBucket } from '../parts/bucket-as-file.js';
import { deletionAdvice, importCommandLine, maxKeysToDelete } from '../parts/import-command-line.js';
import { findTarget, Preview, Refusals } from '../parts/import-dry-run.js';
import { withImportOptions } from '../parts/import-options.js';
import { refuseUrls } from '../parts/local-file.js';
import { bucketOf } from '../parts/merge-kind.js';

async function openInput(context: Context, path: string | undefined): Promise<{ input: Readable; total?: number }> {
  if (path === undefined || path === '-') return { input: Readable.from(context.io.in) };
  if (await namesOtherBucket(context, path)) {
    const used = `${path} is read as the file name, so this imports into bucket ${context.args.bucket}`;
    context.warn(`${used}. To import into bucket ${path}, use -b ${path}`);
  }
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
  const rule = '`tab`, or one or more characters other than a quotation mark, backslash or line break';
  throw new RingraftError('BAD_REQUEST', `invalid --delimiter ${JSON.stringify(text)}: it must be ${rule}`);
}

function commentIn(args: Arguments): string | undefined {
  const text = optionalText(args, 'comment');
  if (text !== '') return text;
  throw new RingraftError('BAD_REQUEST', "--comment must not be empty. Put # in quotes: --comment '#'");
}

function typesIn(args: Arguments): Pick<ImportOptions, 'types' | 'hasDecimalComma'> {
  const hasDecimalComma = flag(args, 'decimalComma') || undefined;
  if (args.types !== undefined) return { types: parseTypes(texts(args, 'types')), hasDecimalComma };
  if (hasDecimalComma) throw new RingraftError('BAD_REQUEST', '--decimal-comma requires --types, such as --types auto');
  return {};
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
  /** The first keys that were written, if the file may be misread. */
  readonly firstKeys: Buffer[];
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
    toLine: optionalCount(args, 'toLine', '--to-line', 1),
    comment: commentIn(args),
    ...typesIn(args),
    commandWith: (added) => importCommandLine(context, args, added),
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
    throw new RingraftError('BAD_REQUEST', '--skip-errors and --redis-left-out cannot use the same file');
  }
  const natsBucket = optionalText(args, 'fromNatsKv');
  if (natsBucket !== undefined) {
    if (args.file !== undefined)
      throw new RingraftError('BAD_REQUEST', '--from-nats-kv cannot be combined with a file');
    refuseTextOptions('a JetStream bucket', options);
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
    const work = { ...report, opened, records: chosen(all, choice, report.account), aside, keys, firstKeys: [] };
    code = flag(args, 'dryRun')
      ? await dryRun(context, args, work, progress)
      : await store(context, args, work, progress);
    return code;
  } finally {
    progress.stop();
    keys.close();
    for (const text of report.notes) err.write(`${inLines(text)}\n`);
    const hasAllRows = !flag(args, 'dryRun') && choice.fromLine === 1 && choice.prefix === undefined;
    const isOk = code === exitCodes.ok;
    const isIdle = report.account.isEmpty && !(isOk && (args.file ?? args.fromNatsKv) !== undefined);
    await aside?.close(err, { hasStoredAll: isOk && hasAllRows, isIdle });
  }
}

type Counts = Pick<Stored, 'stored' | 'replaced' | 'present' | 'expired'>;

/** Accounts for every row read. If a key was written several times, all writes but the last count as replaced. */
function balanceOf(work: Work, counts: Counts, isFinished: boolean, putAside = work.aside?.count ?? 0): Balance {
  const { account, keys, notes } = work;
  const stored = keys.count();
  if (keys.failure !== undefined) {
    notes.push(`rows that were replaced may be counted as stored, because TMPDIR is not writable: ${keys.failure}`);
  }
  const replaced = counts.replaced + counts.stored - stored;
  const balance = account.balance({ ...counts, stored, replaced, putAside }, isFinished);
  const outside = balance.leftOut[leftOutReasons.prefix];
  if (outside !== undefined) notes.push(`skipped ${counted(outside, 'key')} outside --prefix`);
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

/** The options that an import and its dry run share. */
function storeOptions(context: Context, args: Arguments, work: Work, bucket: MapBucket | undefined): StoreOptions {
  const merge = bucket?.merging?.kind;
  return {
    timeoutMs: Math.max(context.timeoutMs, 30_000),
    signal: context.signal,
    onStored: (stored) => {
      for (const { key } of stored) {
        work.keys.add(key);
        if (work.opened.mayBeMisread && work.firstKeys.length < maxKeysToDelete) work.firstKeys.push(key);
      }
    },
    ifAbsent: flag(args, 'ifAbsent'),
    merge: mergedKinds.find((kind) => kind === merge),
    holdsSiblings: merge === 'siblings',
    uniqueValuesOf: uniqueValuesIn(bucket),
    wallMs: () => context.clock.wallMs(),
  };
}

async function store(context: Context, args: Arguments, work: Work, progress: Progress): Promise<number> {
  const { io } = context;
  const client = await context.connectKeys();
  const maxRate = optionalCount(args, 'maxRate', '--max-rate', 1);
  const started = performance.now();
  const isApplication = (await context.connectApplication()) !== undefined;
  const { key: first, groups: records } = isApplication ? await withFirstKey(work.records) : { groups: work.records };
  const bucket = await bucketOf(context, first);
  // The line to resume from is known only when the writes in flight have ended.
  context.outlastInterrupt();
  const done = await storeRecords(client, context.args.bucket, records, {
    ...storeOptions(context, args, work, bucket),
    putAside: work.aside?.take,
    pace: maxRate === undefined ? undefined : { maxRate, pause: (ms) => context.pause(ms) },
  });
  progress.stop();
  const balance = balanceOf(work, done, done.failure === undefined && !io.signal.aborted);
  const { stored, present, expired } = balance;
  const hasEffect = stored > 0 || done.hasUnknownWrites;
  if (hasEffect) work.onEffect();
  if (work.firstKeys.length > 0) work.notes.push(deletionAdvice(context, args, work.firstKeys, stored));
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
  if (present > 0) io.err.write(`skipped ${counted(present, 'key')} that already existed\n`);
  if (expired > 0) io.err.write(`skipped ${counted(expired, 'key')} whose TTL had expired\n`);
  if (!io.signal.aborted) return exitCodes.ok;
  io.err.write(`${advice}\n`);
  return exitCodes.interrupted;
}

/** An import that resumes at a fault in the input would fail again, so the advice asks for the repair first. */
function repairFor(failure: unknown): string {
  if (!isFaultOfInput(failure)) return '';
  const { line } = failure.fields;
  return `correct ${line === undefined ? 'the error' : `line ${line}`} and `;
}

function resumeAdvice(stored: number, done: Stored, hasAside: boolean): string {
  const { allBefore, lastStoredLine, hasUnknownWrites, failure } = done;
  if (stored === 0) return 'stopped: no record is confirmed as stored. It is safe to import the file again';
  const aside = hasAside ? ' and another file for --skip-errors' : '';
  const from = allBefore > 1 ? `, or to ${repairFor(failure)}continue with --from-line ${allBefore}${aside}` : '';
  const line = `line ${formatCount(allBefore)}`;
  const hasLater = lastStoredLine >= allBefore;
  const later = `. Every record before ${line} is done, and some later ones ${hasLater ? 'are' : 'may be'} stored too`;
  const which = hasLater || hasUnknownWrites ? later : `, all before ${line}`;
  return `stopped: ${counted(stored, 'record')} stored${which}. It is safe to import the file again${from}`;
}

/** Which of these a bucket accepts is unknown without the bucket. */
async function* withoutLeaderlessParts(groups: Groups): Groups {
  for await (const group of groups)
    yield group.map((record) => ({ ...record, siblings: undefined, memberExpiries: undefined }));
}

/** Runs the import against a client that only reads, and fails as the import would. */
async function dryRun(context: Context, args: Arguments, work: Work, progress: Progress): Promise<number> {
  const { io } = context;
  optionalCount(args, 'maxRate', '--max-rate', 1);
  const [preview, refusals] = [new Preview(), new Refusals()];
  let records = preview.watch(work.records);
  const { target, unreachable, missingBucket } = await findTarget(context, async () => {
    const { key, groups } = await withFirstKey(records);
    records = groups;
    return key;
  });
  const client = new DryRunClient(target);
  const rejects = work.aside ?? refusals;
  const options = {
    ...storeOptions(context, args, work, target?.bucket),
    putAside: rejects.take,
    appliesInOrder: true,
  };
  const done = await storeRecords(
    client,
    context.args.bucket,
    target ? records : withoutLeaderlessParts(records),
    options,
  );
  progress.stop();
  if (io.signal.aborted) return exitCodes.interrupted;
  const balance = balanceOf(work, done, done.failure === undefined, rejects.count);
  const failure = refusals.firstOr(done.failure) ?? missingBucket;
  const { what } = work.opened;
  if (context.args.output !== 'json') {
    if (failure === undefined || balance.stored > 0) await write(io.out, inLines(`${what}: ${preview.text(context)}`));
  } else if (failure === undefined)
    await write(io.out, json({ is: what, ...preview.fields, ...balanceFields(balance) }));
  io.err.write(`${balanceText(balance, 'to store')}\n${inLines(refusals.text(done.failure))}`);
  if (unreachable !== undefined) io.err.write(`only the file was checked, not the bucket: ${unreachable}\n`);
  const unchecked = [...client.unchecked, 'free disk space', 'writes by other clients'];
  if (target !== undefined && failure === undefined) io.err.write(`not checked: ${unchecked.join('; ')}\n`);
  io.err.write('nothing was stored: --dry-run\n');
  if (failure !== undefined) throw failure;
  return exitCodes.ok;
}

export const importCommand: Command = {
  command: 'import [file]',
  describe: 'Import keys from a file or JetStream bucket (reads standard input by default)',
  builder: withImportOptions,
  run: runImport,
};
