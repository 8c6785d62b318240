/** kvctl export: writes the keys of a bucket to a file that `kvctl import` can read. */
import { RingraftError } from '../../../../base/index.js';
import { pluralize } from '../../../../base/text/index.js';
import { inBulk, type ScanItem, type ScanOptions, withLifetimes } from '../../../../client/core/index.js';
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
import { fetchMergeKind } from '../../connection/bucket-lookup.js';
import { exportAdvice, withMajorityAdvice } from '../../connection/without-majority.js';
import { type Arguments, choice, flag, optionalOperand } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { parsePrefixOption, prefixArgs } from '../../options/prefix.js';
import { releaseSnapshotOnExit, snapshotOption, snapshotOptionOf } from '../../options/scan-snapshot.js';
import {
  findSurvivors,
  isLevelOneRequested,
  levelOneCaveat,
  missingShareText,
  reportSalvageOutcome,
  salvageOptions,
} from '../backup/salvage.js';
import { namesOtherBucket, refuseUrls } from './file-arguments.js';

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

const levelOneWarning = `read at level one: ${levelOneCaveat}\n`;

async function openSalvageSource(context: Context, args: ExportArgs, scanOptions: ScanOptions): Promise<ExportSource> {
  const survivors = await findSurvivors(context, args);
  const bucket = await (await context.connect()).bucketNamed(context.args.bucket);
  survivors.findMissingRanges([bucket], scanOptions);
  const finish = (): number => {
    const { missing } = survivors;
    context.io.err.write(levelOneWarning);
    if (missing.length > 0) context.io.err.write(`kvctl: the export is incomplete: ${missingShareText(missing)}\n`);
    return reportSalvageOutcome(context, survivors);
  };
  return { items: survivors.scan(bucket, scanOptions), finish };
}

async function openLiveSource(context: Context, rangeOptions: ScanOptions): Promise<ExportSource> {
  const { timeoutMs, stallTimeoutMs } = context;
  const client = await context.connectKeyClient();
  // In a bucket of mode `available`, the scan falls back to a weaker consistency level when a shard has no leader.
  const consistencyLevels = new Set<string>();
  const scanOptions = {
    timeoutMs,
    stallTimeoutMs,
    withExpiry: true,
    [withLifetimes]: true,
    [inBulk]: true,
    ...rangeOptions,
    onLevel: (level: string) => consistencyLevels.add(level),
  };
  const finish = (): number => {
    if (consistencyLevels.size > 1) context.io.err.write(levelOneWarning);
    return exitCodes.ok;
  };
  return { items: releaseSnapshotOnExit(context, scanOptions, client.scan(context.args.bucket, scanOptions)), finish };
}

async function runExport(context: Context, args: ExportArgs): Promise<number> {
  const path = args.file;
  refuseUrls([path]);
  const prefix = parsePrefixOption(context, args);
  const snapshot = snapshotOptionOf(context, args);
  const isLevelOne = isLevelOneRequested(args);
  await (isLevelOne ? context.connect() : context.connectKeyClient());
  if (!isLevelOne && (await namesOtherBucket(context, path))) {
    const explanation = `${path} is read as the file name, so this exports bucket ${context.args.bucket}`;
    context.warn(`${explanation}. To export bucket ${path}, use -b ${path}`);
  }
  const format = args.format ?? formatOfPath(path) ?? 'ndjson';
  let formulaCount = 0;
  const options = {
    format,
    // NDJSON can always represent siblings, so it needs no lookup of the bucket's merge kind.
    withSiblings: format !== 'ndjson' && (await fetchMergeKind(context, prefix.prefix)) === 'siblings',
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
      : openLiveSource(context, { ...prefix, ...snapshot }));
    ({ count, leasedCount } = await writeRecords(source.items, output, options, context.io.signal));
    await output.finish();
  } catch (error) {
    await output.abandon();
    if (path !== undefined && path !== '-') context.io.err.write(`nothing was exported, and ${path} was not changed\n`);
    throw isLevelOne ? error : withMajorityAdvice(error, exportAdvice);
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
  snapshot: snapshotOption,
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
    'The extension selects NDJSON, CSV or TSV. The file gets its name only when it is complete, so a ' +
    'failed export leaves an existing file unchanged. Bytes that are not UTF-8 are written in base64. ' +
    'An export omits older versions, the settings of the bucket, and keys that are attached to a lease.',
  run: runExport,
});
