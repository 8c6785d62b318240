/** kvctl import: bulk-loads a bucket from a file or from standard input. */
import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import { Readable } from 'node:stream';
import {
  isRingraftError,
  messageOf,
  notInClusterError,
  RingraftError,
  withUnknownOutcome,
} from '../../../../base/index.js';
import { formatCount, pluralize, shellQuote } from '../../../../base/text/index.js';
import type { MapBucket } from '../../../../protocol/wire/index.js';
import {
  balanceText,
  ClusterDebtThrottle,
  checkExportMarkers,
  DistinctKeyCounter,
  DryRunClient,
  filterRecords,
  type ImportOptions,
  type ImportSource,
  isInputError,
  leftOutReasons,
  openRecords,
  parseTypes,
  peekFirstKey,
  type RecordGroups,
  RejectsFile,
  type RowBalance,
  RowLedger,
  type StoreRecordsOptions,
  type StoreRecordsResult,
  storeOptionsFor,
  storeRecords,
} from '../../../import-export/index.js';
import { escapeKeepingLines, exitCodes, type ProgressReporter, startProgress, write } from '../../../terminal/index.js';
import { tryFetchBucket } from '../../connection/bucket-lookup.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { refuseBucketAsFile, refuseUrls } from './file-arguments.js';
import { importCommandLine } from './import-command-line.js';
import { ImportPreview, lookUpDryRunTarget, RejectedRecords } from './import-dry-run.js';
import { type ImportArgs, importArgs, importEpilogue, importExamples } from './import-options.js';

async function openInput(
  context: Context,
  path: string | undefined,
): Promise<{ input: Readable; totalBytes?: number }> {
  if (path === undefined || path === '-') return { input: Readable.from(context.io.in) };
  await refuseBucketAsFile(context, path);
  try {
    const stats = await stat(path);
    const input = createReadStream(path);
    await new Promise((resolve, reject) => input.once('open', resolve).once('error', reject));
    // A pipe or a device has no size.
    return stats.isFile() && stats.size > 0 ? { input, totalBytes: stats.size } : { input };
  } catch (cause) {
    throw new RingraftError('BAD_REQUEST', `cannot read ${path}: ${messageOf(cause)}`, { cause });
  }
}

type ImportProgress = ProgressReporter & { finish(): void };

/**
 * Reports each chunk of the input only when the next one is read, and the last one at `finish`. A small file is read at
 * once, and would otherwise be at 100 % before its first record is checked.
 */
function startImportProgress({ io }: Context, totalBytes: number | undefined): ImportProgress {
  const startedMs = performance.now();
  let reporter: ProgressReporter | undefined;
  let heldBytes = 0;
  let isStopped = false;
  const advance = (bytes: number): void => {
    if (heldBytes > 0 && !isStopped) {
      reporter ??= startProgress(io, 'importing', totalBytes, 'bytes', startedMs);
      reporter.advance(heldBytes);
    }
    heldBytes = bytes;
  };
  const stop = (): void => {
    isStopped = true;
    reporter?.stop();
  };
  return { advance, finish: () => advance(0), stop };
}

/** Passes the input through and reports its bytes to the progress bar. */
async function* withProgress(input: Readable, progress: ProgressReporter): AsyncGenerator<Uint8Array> {
  for await (const chunk of input as AsyncIterable<Uint8Array>) {
    progress.advance(chunk.length);
    yield chunk;
  }
}

function parseTypeOptions(args: ImportArgs): Pick<ImportOptions, 'types' | 'hasDecimalComma'> {
  const hasDecimalComma = args.decimalComma || undefined;
  if (args.types.length > 0) return { types: parseTypes(args.types), hasDecimalComma };
  if (hasDecimalComma) throw new RingraftError('BAD_REQUEST', '--decimal-comma requires --types, such as --types auto');
  return {};
}

/** Collects what the import reports when it ends. */
type ImportReport = {
  readonly notes: string[];
  readonly rowLedger: RowLedger;
  /** Called once keys are or may be stored, so that no later error claims `happened: no`. */
  readonly onPossiblyStored: () => void;
  /** The reasons why the bucket lacks a part of the source. With any, the import exits as partial. */
  readonly losses: Set<string>;
};

type ImportJob = ImportReport & {
  readonly recordSource: ImportSource;
  readonly records: RecordGroups;
  readonly rejectsFile: RejectsFile | undefined;
  /** Counts distinct keys. The key of every write, also of one that `--if-absent` prevented, is added to it. */
  readonly distinctKeys: DistinctKeyCounter;
};

function importOptions(context: Context, args: ImportArgs, { notes, rowLedger, losses }: ImportReport): ImportOptions {
  const prefix = context.parseKey(args.prefix ?? '');
  return {
    format: args.format,
    path: args.file,
    encoding: args.encoding,
    key: args.key,
    value: args.value,
    delimiter: args.delimiter,
    quoting: args.quoting,
    hasHeading: args.header,
    columns: args.columns.length === 0 ? undefined : args.columns.map((name) => name.trim()),
    skipLines: args.skipLines,
    toLine: args.toLine,
    comment: args.comment,
    ...parseTypeOptions(args),
    commandWith: (addedOptions) => importCommandLine(context, args, addedOptions),
    rows: args.rows,
    fromLine: args.fromLine ?? 1,
    skipsErrors: args.skipErrors !== undefined,
    keyEncoding: context.args.keyEncoding,
    valueEncoding: context.args.valueEncoding,
    redisDatabase: args.redisDatabase,
    redisLeftOut: args.redisLeftOut,
    nowMs: context.clock.wallMs(),
    notify: (text) => notes.push(text),
    onSkipped: (reason, rows) => {
      rowLedger.recordRead(rows);
      rowLedger.recordSkipped(reason, rows);
    },
    onLost: (key = prefix) => {
      if (key.subarray(0, prefix.length).equals(prefix)) losses.add('the source has data that an import cannot store');
    },
  };
}

async function runImport(context: Context, args: ImportArgs): Promise<number> {
  let mayHaveStored = false;
  const onPossiblyStored = (): void => {
    mayHaveStored = true;
  };
  try {
    return await importFromSource(context, args, {
      notes: [],
      rowLedger: new RowLedger(),
      losses: new Set(),
      onPossiblyStored,
    });
  } catch (error) {
    throw mayHaveStored ? withUnknownOutcome(error, undefined, { isPartlyStored: true }) : error;
  }
}

async function importFromSource(context: Context, args: ImportArgs, report: ImportReport): Promise<number> {
  refuseUrls([args.file, args.skipErrors, args.redisLeftOut]);
  const keyPrefix = args.addPrefix ?? args.prefix;
  await context.useClusterTime(keyPrefix === undefined ? undefined : context.parseKey(keyPrefix));
  const options = importOptions(context, args, report);
  const outputPaths = [options.redisLeftOut, args.skipErrors].map((path) => path && resolve(path));
  if (outputPaths[0] !== undefined && outputPaths[0] === outputPaths[1] && !outputPaths[0].startsWith('/dev/')) {
    throw new RingraftError('BAD_REQUEST', '--skip-errors and --redis-left-out cannot use the same file');
  }
  const { input, totalBytes } = await openInput(context, args.file);
  const progress = startImportProgress(context, totalBytes);
  try {
    const recordSource = await openRecords(withProgress(input, progress), options);
    return await runImportJob(context, args, recordSource, progress, report);
  } finally {
    progress.stop();
    input.destroy();
  }
}

async function runImportJob(
  context: Context,
  args: ImportArgs,
  recordSource: ImportSource,
  progress: ImportProgress,
  report: ImportReport,
): Promise<number> {
  const { err } = context.io;
  const selection = {
    fromLine: args.fromLine ?? 1,
    prefix: args.prefix === undefined ? undefined : context.parseKey(args.prefix),
    addPrefix: args.addPrefix === undefined ? undefined : context.parseKey(args.addPrefix),
    skipsErrors: args.skipErrors !== undefined,
  };
  const rejectsPath = args.skipErrors;
  const rejectsFile =
    rejectsPath === undefined ? undefined : await RejectsFile.open(rejectsPath, args.file, recordSource);
  const distinctKeys = await DistinctKeyCounter.create();
  let exitCode: number | undefined;
  try {
    const allRecords = checkExportMarkers(
      rejectsFile?.withBackpressure(recordSource.records) ?? recordSource.records,
      (text) => report.notes.push(text),
    );
    const job = {
      ...report,
      recordSource,
      records: filterRecords(allRecords, selection, report.rowLedger),
      rejectsFile,
      distinctKeys,
    };
    exitCode = args.dryRun
      ? await runDryRun(context, args, job, progress)
      : await storeImportedRecords(context, args, job, progress);
    if (exitCode !== exitCodes.ok || report.losses.size === 0) return exitCode;
    report.notes.push(`the import ${args.dryRun ? 'would be' : 'is'} partial: ${[...report.losses].join('; ')}`);
    return exitCodes.incomplete;
  } finally {
    progress.stop();
    distinctKeys.close();
    for (const text of report.notes) err.write(`${escapeKeepingLines(text)}\n`);
    const hasAllRows = !args.dryRun && selection.fromLine === 1 && selection.prefix === undefined;
    const hasLosses = report.losses.size > 0;
    const isOk = exitCode === exitCodes.ok;
    const hasReadNothing = report.rowLedger.isEmpty && !(isOk && args.file !== undefined);
    await rejectsFile?.close(err, { hasStoredAll: isOk && hasAllRows && !hasLosses, hasReadNothing });
  }
}

type StoredCounts = Pick<StoreRecordsResult, 'stored' | 'replaced' | 'present' | 'expired'>;

/**
 * Accounts for every row read, and records the losses. Of the rows of one key, all but the last count as replaced or,
 * with `--if-absent`, all but the first as present.
 */
function rowBalanceOf(
  { key, ifAbsent }: ImportArgs,
  job: ImportJob,
  counts: StoredCounts,
  isFinished: boolean,
  putAside = job.rejectsFile?.count ?? 0,
): RowBalance {
  const { rowLedger, distinctKeys, notes, losses } = job;
  const keyCount = distinctKeys.count();
  const repeated = counts.stored + counts.replaced + counts.present - keyCount;
  if (distinctKeys.failure !== undefined)
    losses.add(`repeated keys may have gone unnoticed, because TMPDIR is not writable (${distinctKeys.failure})`);
  if (repeated > 0) losses.add(`${pluralize(repeated, 'row')} dropped for a repeated key`);
  if (repeated > 0 && key !== undefined)
    notes.push(`--key is not unique. To keep every row, add a column to it: --key ${shellQuote(`${key},COLUMN`)}`);
  const [stored, replaced] = ifAbsent ? [counts.stored, 0] : [keyCount, repeated];
  const balance = rowLedger.balance({ ...counts, stored, replaced, putAside }, isFinished);
  const outsidePrefixCount = balance.leftOut[leftOutReasons.prefix];
  if (outsidePrefixCount !== undefined) notes.push(`skipped ${pluralize(outsidePrefixCount, 'key')} outside --prefix`);
  return balance;
}

/** The fields for `-o json`. The rare counts are omitted when they are 0. */
function balanceFields({ present, expired, unfinished, ...otherCounts }: RowBalance): object {
  return {
    ...otherCounts,
    ...Object.fromEntries(Object.entries({ present, expired, unfinished }).filter(([, rows]) => rows > 0)),
  };
}

const localClockWarning =
  "warning: expiry times were converted with this machine's clock, because the cluster did not tell its time. A login that is limited to some keys must name them with --prefix";

/** The options that an import and its dry run share. */
function storeOptions(
  context: Context,
  args: ImportArgs,
  job: ImportJob,
  bucket: MapBucket | undefined,
): StoreRecordsOptions {
  return {
    timeoutMs: Math.max(context.timeoutMs, 30_000),
    signal: context.signal,
    onStored: (stored) => {
      for (const { key } of stored) job.distinctKeys.add(key);
    },
    onPresent: (key) => job.distinctKeys.add(key),
    ifAbsent: args.ifAbsent === true,
    ...storeOptionsFor(bucket),
    wallMs: () => context.clock.wallMs(),
    onAbsoluteExpiry: () => {
      if (context.lacksClusterTime && !job.notes.includes(localClockWarning)) job.notes.push(localClockWarning);
    },
  };
}

async function storeImportedRecords(
  context: Context,
  args: ImportArgs,
  job: ImportJob,
  progress: ImportProgress,
): Promise<number> {
  const { io } = context;
  const client = await context.connectKeyClient();
  const { maxRate } = args;
  const startedMs = performance.now();
  const isApplication = (await context.connectApplication()) !== undefined;
  const { key: firstKey, groups: records } = isApplication ? await peekFirstKey(job.records) : { groups: job.records };
  const bucket = await tryFetchBucket(context, firstKey);
  // The line to resume from is known only when the writes in flight have ended.
  context.disableInterruptTimeout();
  const storeResult = await storeRecords(client, context.args.bucket, records, {
    ...storeOptions(context, args, job, bucket),
    onRejected: job.rejectsFile?.add,
    rateLimit: maxRate === undefined ? undefined : { maxRate, pause: (ms) => context.pause(ms) },
    // An application's login may not ask the nodes for their status.
    debtThrottle: isApplication
      ? undefined
      : new ClusterDebtThrottle(await context.connect(), context.clock, io.signal),
  });
  const isFinished = storeResult.failure === undefined && !io.signal.aborted;
  if (isFinished) progress.finish();
  progress.stop();
  const balance = rowBalanceOf(args, job, storeResult, isFinished);
  const { stored, present, expired } = balance;
  const mayHaveStored = stored > 0 || storeResult.hasUnknownWrites;
  if (mayHaveStored) job.onPossiblyStored();
  const advice = mayHaveStored ? resumeAdvice(balance, storeResult, job.recordSource) : 'nothing was stored';
  // The first write has found this out, but its row is not at fault.
  if (!mayHaveStored && isRingraftError(storeResult.failure) && storeResult.failure.fields.missing === 'bucket') {
    io.err.write(`${advice}. To create the bucket, run \`kvctl bucket create ${context.args.bucket}\`\n`);
    throw notInClusterError(context.cluster, 'bucket', context.args.bucket);
  }
  if (storeResult.failure !== undefined) {
    io.err.write(balance.read === 0 ? `${advice}\n` : `${balanceText(balance)}\n${advice}\n`);
    throw storeResult.failure;
  }
  const seconds = (performance.now() - startedMs) / 1000;
  await context.print({ imported: stored, seconds, ...balanceFields(balance) }, '');
  const rate = formatCount(stored / Math.max(seconds, 0.001));
  io.err.write(
    `imported ${pluralize(stored, 'key')} in ${seconds.toFixed(1)} s (${rate}/s)\n${balanceText(balance)}\n`,
  );
  if (present > 0) io.err.write(`skipped ${pluralize(present, 'key')} that already existed\n`);
  if (expired > 0) io.err.write(`skipped ${pluralize(expired, 'key')} whose TTL had expired\n`);
  if (!io.signal.aborted) return exitCodes.ok;
  io.err.write(`${advice}\n`);
  return exitCodes.interrupted;
}

/** An import that resumes at a fault in the input would fail again, so the advice asks for the repair first. */
function repairAdvice(failure: unknown, unit: string): string {
  if (!isInputError(failure)) return '';
  const { line } = failure.fields;
  return `correct ${line === undefined ? 'the error' : `${unit} ${line}`} and `;
}

function resumeAdvice(
  { stored, putAside }: RowBalance,
  storeResult: StoreRecordsResult,
  { isBinary }: ImportSource,
): string {
  const { allBefore, lastStoredLine, hasUnknownWrites, failure } = storeResult;
  if (stored === 0) return 'stopped: no record is confirmed as stored. It is safe to import the file again';
  const unit = isBinary ? 'record' : 'line';
  const rejectsAdvice = putAside > 0 ? ' and another file for --skip-errors' : '';
  const resumeText =
    allBefore > 1 ? `, or to ${repairAdvice(failure, unit)}continue with --from-line ${allBefore}${rejectsAdvice}` : '';
  const line = `${unit} ${formatCount(allBefore)}`;
  const hasLaterRecords = lastStoredLine >= allBefore;
  const laterRecordsText = `. Every record before ${line} is done, and some later ones ${hasLaterRecords ? 'are' : 'may be'} stored too`;
  const storedRangeText = hasLaterRecords || hasUnknownWrites ? laterRecordsText : `, all before ${line}`;
  return `stopped: ${pluralize(stored, 'record')} stored${storedRangeText}. It is safe to import the file again${resumeText}`;
}

/** Which of these a bucket accepts is unknown without the bucket. */
async function* withoutLeaderlessFields(groups: RecordGroups): RecordGroups {
  for await (const group of groups)
    yield group.map((record) => ({ ...record, siblings: undefined, memberExpiries: undefined }));
}

/** Runs the import against a client that only reads, and fails as the import would. */
async function runDryRun(
  context: Context,
  args: ImportArgs,
  job: ImportJob,
  progress: ImportProgress,
): Promise<number> {
  const { io } = context;
  // An invalid rate fails the dry run as it would fail the import.
  void args.maxRate;
  const [preview, refusals] = [new ImportPreview(), new RejectedRecords()];
  let records = preview.observe(job.records);
  const { target, noTargetReason } = await lookUpDryRunTarget(context, async () => {
    const { key, groups } = await peekFirstKey(records);
    records = groups;
    return key;
  });
  const client = new DryRunClient(target);
  const rejects = job.rejectsFile ?? refusals;
  const options = {
    ...storeOptions(context, args, job, target?.bucket),
    onRejected: rejects.add,
    appliesInOrder: true,
  };
  const storeResult = await storeRecords(
    client,
    context.args.bucket,
    target ? records : withoutLeaderlessFields(records),
    options,
  );
  const failure = refusals.firstErrorOr(storeResult.failure);
  if (failure === undefined && !io.signal.aborted) progress.finish();
  progress.stop();
  if (io.signal.aborted) return exitCodes.interrupted;
  const balance = rowBalanceOf(args, job, storeResult, storeResult.failure === undefined, rejects.count);
  const { description } = job.recordSource;
  const previewText = (): string => escapeKeepingLines(`${description}: ${preview.text(context)}`);
  if (failure === undefined)
    await context.print({ is: description, ...preview.fields, ...balanceFields(balance) }, previewText);
  // A failed dry run has no JSON result, but its text still shows the records that were read.
  else if (balance.stored > 0 && !context.wantsJson) await write(io.out, previewText());
  io.err.write(`${balanceText(balance, 'to store')}\n${escapeKeepingLines(refusals.text(storeResult.failure))}`);
  if (noTargetReason !== undefined)
    io.err.write(`warning: only the file was checked, not the bucket: ${noTargetReason}\n`);
  const unchecked = [...client.skippedChecks, 'free disk space', 'writes by other clients'];
  if (target !== undefined && failure === undefined) io.err.write(`not checked: ${unchecked.join('; ')}\n`);
  io.err.write('nothing was stored: --dry-run\n');
  if (failure !== undefined) throw failure;
  return exitCodes.ok;
}

export const importCommand = defineCommand({
  name: 'import',
  describe: 'Import keys from a file (reads standard input by default)',
  takesData: true,
  args: importArgs,
  examples: importExamples,
  epilogue: importEpilogue,
  run: runImport,
});
