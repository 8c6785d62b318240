/** kvctl export: writes the keys of a bucket to a file that `kvctl import` can read. */
import { hasCode, RingraftError } from '../../../../base/index.js';
import { pluralize } from '../../../../base/text/index.js';
import { checkSnapshotLevel, inBulk, type ScanItem, type ScanOptions } from '../../../../protocol/calls/index.js';
import {
  type ExportOptions,
  exportFormats,
  type FileOutput,
  formatOfPath,
  hasUnsupportedExtension,
  headerRowText,
  openAtomicFile,
  recordText,
} from '../../../import-export/index.js';
import { exitCodes, write } from '../../../terminal/index.js';
import { tryFetchBucket } from '../../connection/bucket-lookup.js';
import { exportAdvice, withMajorityAdvice } from '../../connection/without-majority.js';
import { type Arguments, choice, flag, optionalFlag, optionalOperand } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { parsePrefixOption, prefixArgs } from '../../options/prefix.js';
import { releaseSnapshotOnExit } from '../../options/scan-snapshot.js';
import {
  findSurvivors,
  isLevelOneRequested,
  levelOneCaveat,
  missingShareText,
  reportSalvageOutcome,
  salvageOptions,
} from '../backup/salvage.js';
import { refuseBucketAsFile, refuseUrls } from './file-arguments.js';

const stdoutOutput = ({ io }: Context): FileOutput => ({
  write: (text) => write(io.out, text),
  finish: async () => {},
  abandon: async () => {},
});

/** Output is buffered up to this size before it is written. */
const flushThresholdBytes = 64 * 1024;

/**
 * Resolves with the number of records written. One record is always held back, because the last one carries the total
 * as an end marker. Leased keys are only counted: no format can record the lease, so an import would make them
 * permanent.
 */
async function writeRecords(
  items: AsyncIterable<ScanItem>,
  output: FileOutput,
  options: ExportOptions,
  signal: AbortSignal,
): Promise<{ readonly count: number; readonly leasedCount: number }> {
  let leasedCount = 0;
  let text = headerRowText(options);
  let count = 0;
  let pendingItem: ScanItem | undefined;
  for await (const item of items) {
    if (signal.aborted) throw new RingraftError('CLOSED', 'interrupted');
    if (item.lease !== undefined) {
      leasedCount++;
      continue;
    }
    if (pendingItem !== undefined) text += recordText(pendingItem, { isFirst: count === 1, total: undefined }, options);
    pendingItem = item;
    count++;
    if (text.length < flushThresholdBytes) continue;
    await output.write(text);
    text = '';
  }
  if (pendingItem !== undefined) text += recordText(pendingItem, { isFirst: count === 1, total: count }, options);
  await output.write(text);
  return { count, leasedCount };
}

/** The keys to export. `finish` reports what the export may lack, and returns the exit code. */
type ExportSource = { readonly items: AsyncIterable<ScanItem>; readonly finish: () => number };

async function openSalvageSource(context: Context, args: ExportArgs, scanOptions: ScanOptions): Promise<ExportSource> {
  const survivors = await findSurvivors(context, args);
  const bucket = await (await context.connect()).bucketNamed(context.args.bucket);
  survivors.findMissingRanges([bucket], scanOptions);
  context.io.err.write(`reading at level one: ${levelOneCaveat}\n`);
  const finish = (): number => {
    const { missing } = survivors;
    if (missing.length > 0) context.io.err.write(`kvctl: the export is incomplete: ${missingShareText(missing)}\n`);
    return reportSalvageOutcome(context, survivors);
  };
  return { items: survivors.scan(bucket, scanOptions), finish };
}

async function openLiveSource(context: Context, rangeOptions: ScanOptions): Promise<ExportSource> {
  const { timeoutMs, stallTimeoutMs } = context;
  const { bucket } = context.args;
  const client = await context.connectKeyClient();
  if (rangeOptions.snapshot !== true) {
    const caveat = 'its keys are not from one moment, and may lack the newest writes';
    context.io.err.write(`bucket ${bucket} is leaderless: ${caveat}. \`kvctl backup create\` reads all replicas\n`);
  }
  const options = {
    timeoutMs,
    stallTimeoutMs,
    withExpiry: true,
    [inBulk]: true,
    ...rangeOptions,
  };
  return { items: releaseSnapshotOnExit(context, options, client.scan(bucket, options)), finish: () => exitCodes.ok };
}

const withoutSnapshotAdvice =
  "`kvctl export --consistency one` needs no snapshot, but an administrator's login, and may hold part of a transaction";

function withExportAdvice(error: unknown): unknown {
  if (!hasCode(error, ['SNAPSHOT_LOST', 'BUSY', 'DISK_FULL', 'CONFIG'])) return withMajorityAdvice(error, exportAdvice);
  const { code, message, happened, fields } = error;
  return new RingraftError(code, `${message}. ${withoutSnapshotAdvice}`, { happened, fields, cause: error });
}

async function runExport(context: Context, args: ExportArgs): Promise<number> {
  const path = args.file;
  refuseUrls([path]);
  const prefix = parsePrefixOption(context, args);
  const isLevelOne = isLevelOneRequested(args);
  if (args.snapshot === true) checkSnapshotLevel(args);
  if (args.snapshot === false && !isLevelOne)
    throw new RingraftError('BAD_REQUEST', `an export reads a snapshot. ${withoutSnapshotAdvice}`);
  await (isLevelOne ? context.connect() : context.connectKeyClient());
  if (!isLevelOne) await refuseBucketAsFile(context, path);
  const format = args.format ?? formatOfPath(path) ?? 'ndjson';
  const bucket = await tryFetchBucket(context, prefix.prefix);
  const snapshot = args.snapshot ?? bucket?.merging === undefined;
  let formulaCount = 0;
  const options = {
    format,
    withSiblings: bucket?.merging?.kind === 'siblings',
    hasBucketTtl: (bucket?.ttlMs ?? 0) > 0,
    withRevisions: args.revisions,
    keyEncoding: context.args.keyEncoding,
    valueEncoding: context.args.valueEncoding,
    isBare: args.bare,
    onFormula: () => void formulaCount++,
  };
  const output = path === undefined || path === '-' ? stdoutOutput(context) : await openAtomicFile(path);
  let count: number;
  let leasedCount: number;
  let source: ExportSource;
  try {
    source = await (isLevelOne
      ? openSalvageSource(context, args, prefix)
      : openLiveSource(context, { ...prefix, snapshot }));
    ({ count, leasedCount } = await writeRecords(source.items, output, options, context.io.signal));
    await output.finish();
  } catch (error) {
    await output.abandon();
    if (path !== undefined && path !== '-') context.io.err.write(`nothing was exported, and ${path} was not changed\n`);
    throw isLevelOne ? error : withExportAdvice(error);
  }
  context.io.err.write(`exported ${pluralize(count, 'key')}\n`);
  if (leasedCount > 0)
    context.io.err.write(
      `skipped ${pluralize(leasedCount, 'key')} attached to a lease. To save leases, use \`kvctl backup create\`\n`,
    );
  if (args.format === undefined && path !== undefined && hasUnsupportedExtension(path)) {
    context.io.err.write(
      `${path} was written as NDJSON, because its extension is not one of ${exportFormats.join(', ')}\n`,
    );
  }
  if (formulaCount > 0) {
    const cellsText = `${pluralize(formulaCount, 'cell')} that a spreadsheet would run as a formula`;
    context.io.err.write(`encoded ${cellsText}. An import decodes them; use --bare to write them unencoded\n`);
  }
  return source.finish();
}

const exportArgs = {
  file: optionalOperand('Output file; the extension selects the format, and .gz compresses it'),
  ...prefixArgs,
  format: choice('Output format, overriding the file extension', exportFormats),
  revisions: flag('Include the revision of each key'),
  bare: flag('In CSV and TSV, do not escape text that a spreadsheet would run as a formula'),
  ...salvageOptions,
  snapshot: optionalFlag('Refuse a leaderless bucket, whose keys cannot be read as of one moment'),
};

type ExportArgs = Arguments<typeof exportArgs>;

export const exportCommand = defineCommand({
  name: 'export',
  describe: 'Export the keys of a bucket to a file; includes TTLs, and writes to standard output by default',
  takesData: true,
  args: exportArgs,
  examples: [
    ['kvctl export -b cities cities.csv', 'write a file that `kvctl import` can read'],
    ['kvctl export -b cities iceland.csv IS/', 'export only the keys with the prefix IS/'],
    ['kvctl export --consistency one saved.ndjson', 'without a majority: export from the surviving replicas'],
    ['kvctl export - | gzip > backup.ndjson.gz', 'write to standard output; a .gz file name also compresses'],
  ],
  epilogue:
    'The keys are from one moment, for which writes pause for a few milliseconds. ' +
    'The extension selects NDJSON, CSV or TSV. The file gets its name only when it is complete, so a ' +
    'failed export leaves an existing file unchanged. Bytes that are not UTF-8 are written in base64. ' +
    'An export omits older versions, the settings of the bucket, and keys that are attached to a lease.',
  run: runExport,
});
