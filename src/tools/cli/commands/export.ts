/** kvctl export: writes the keys of a bucket to a file that `kvctl import` can read. */
import { RingraftError } from '../../../base/index.js';
import { counted } from '../../../base/text/index.js';
import { inBulk, type ScanItem, type ScanOptions, withLifetimes } from '../../../client/core/index.js';
import {
  type ExportFormat,
  type ExportOptions,
  exportFormats,
  hasForeignEnding,
  headingOf,
  namedFormat,
  type Output,
  openAtomicFile,
  recordText,
} from '../../import-export/index.js';
import { exitCodes, write } from '../../terminal/index.js';
import { type Arguments, type Command, flag, optionalText } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import { namesOtherBucket } from '../parts/bucket-as-file.js';
import { refuseUrls } from '../parts/local-file.js';
import { mergeKindOf } from '../parts/merge-kind.js';
import { prefixOf, withPrefix } from '../parts/prefix.js';
import {
  endSalvage,
  findSurvivors,
  isSalvage,
  lackWords,
  levelOneWords,
  partialOption,
  typedSalvage,
} from '../parts/salvage.js';
import { releasedOnExit, snapshotOf, snapshotOption } from '../parts/scan-snapshot.js';
import { exportAdvice, withAdvice } from '../parts/without-majority.js';

const piped = ({ io }: Context): Output => ({
  write: (text) => write(io.out, text),
  finish: async () => {},
  abandon: async () => {},
});

/** Output is buffered up to this size before it is written. */
const writeBytes = 64 * 1024;

/**
 * Resolves with the number of records written. One record is always held back, because the last one carries the total
 * as an end marker. Leased keys are only counted: no format can record the lease, so an import would make them
 * permanent.
 */
async function writeRecords(
  items: AsyncIterable<ScanItem>,
  output: Output,
  options: ExportOptions,
  signal: AbortSignal,
): Promise<{ readonly count: number; readonly leased: number }> {
  let leased = 0;
  let text = headingOf(options);
  let count = 0;
  let held: ScanItem | undefined;
  for await (const item of items) {
    if (signal.aborted) throw new RingraftError('CLOSED', 'interrupted');
    if (item.lease !== undefined) {
      leased++;
      continue;
    }
    if (held !== undefined) text += recordText(held, { isFirst: count === 1, total: undefined }, options);
    held = item;
    count++;
    if (text.length < writeBytes) continue;
    await output.write(text);
    text = '';
  }
  if (held !== undefined) text += recordText(held, { isFirst: count === 1, total: count }, options);
  await output.write(text);
  return { count, leased };
}

/** The keys to export. `end` reports what the export may lack, and returns the exit code. */
type Source = { readonly items: AsyncIterable<ScanItem>; readonly end: () => number };

const levelOneWarning = `read at level one: ${levelOneWords}\n`;

async function survivingKeys(context: Context, args: Arguments, prefix: ScanOptions): Promise<Source> {
  const survivors = await findSurvivors(context, args);
  const bucket = await (await context.connect()).bucketNamed(context.args.bucket);
  survivors.check([bucket], prefix);
  const end = (): number => {
    const { missing } = survivors;
    context.io.err.write(levelOneWarning);
    if (missing.length > 0) context.io.err.write(`kvctl: the export is incomplete: ${lackWords(missing)}\n`);
    return endSalvage(context, survivors);
  };
  return { items: survivors.scan(bucket, prefix), end };
}

async function currentKeys(context: Context, prefix: ScanOptions): Promise<Source> {
  const { timeoutMs, stallTimeoutMs } = context;
  const client = await context.connectKeys();
  // In a bucket of mode `available`, the scan falls back to a weaker consistency level when a shard has no leader.
  const levels = new Set<string>();
  const scan = {
    timeoutMs,
    stallTimeoutMs,
    withExpiry: true,
    [withLifetimes]: true,
    [inBulk]: true,
    ...prefix,
    onLevel: (level: string) => levels.add(level),
  };
  const end = (): number => {
    if (levels.size > 1) context.io.err.write(levelOneWarning);
    return exitCodes.ok;
  };
  return { items: releasedOnExit(context, scan, client.scan(context.args.bucket, scan)), end };
}

async function runExport(context: Context, args: Arguments): Promise<number> {
  refuseUrls(args, ['file']);
  const path = optionalText(args, 'file');
  const prefix = prefixOf(context, args);
  const snapshot = snapshotOf(context, args);
  const isLevelOne = isSalvage(context, args);
  await (isLevelOne ? context.connect() : context.connectKeys());
  if (!isLevelOne && (await namesOtherBucket(context, path))) {
    const used = `${path} is read as the file name, so this exports bucket ${context.args.bucket}`;
    context.warn(`${used}. To export bucket ${path}, use -b ${path}`);
  }
  const format = (optionalText(args, 'format') as ExportFormat | undefined) ?? namedFormat(path) ?? 'ndjson';
  let formulas = 0;
  const options = {
    format,
    // NDJSON can always represent siblings, so it needs no lookup of the bucket's merge kind.
    withSiblings: format !== 'ndjson' && (await mergeKindOf(context, prefix.prefix)) === 'siblings',
    withRevisions: flag(args, 'revisions'),
    keyEncoding: context.args.keyEncoding,
    valueEncoding: context.args.valueEncoding,
    isBare: flag(args, 'bare'),
    onFormula: () => void formulas++,
  };
  const output = path === undefined || path === '-' ? piped(context) : await openAtomicFile(path);
  let count: number;
  let leased: number;
  let source: Source;
  try {
    source = await (isLevelOne
      ? survivingKeys(context, args, prefix)
      : currentKeys(context, { ...prefix, ...snapshot }));
    ({ count, leased } = await writeRecords(source.items, output, options, context.io.signal));
    await output.finish();
  } catch (error) {
    await output.abandon();
    if (path !== undefined && path !== '-') context.io.err.write(`nothing was exported, and ${path} was not changed\n`);
    throw isLevelOne ? error : withAdvice(error, exportAdvice);
  }
  context.io.err.write(`exported ${counted(count, 'key')}\n`);
  if (leased > 0)
    context.io.err.write(
      `skipped ${counted(leased, 'key')} attached to a lease. To save leases, use \`kvctl backup create\`\n`,
    );
  if (args.format === undefined && path !== undefined && hasForeignEnding(path)) {
    context.io.err.write(
      `${path} was written as NDJSON, because its extension is not one of ${exportFormats.join(', ')}\n`,
    );
  }
  if (formulas > 0) {
    const cells = `${counted(formulas, 'cell')} that a spreadsheet would run as a formula`;
    context.io.err.write(`encoded ${cells}. An import decodes them; use --bare to write them unencoded\n`);
  }
  return source.end();
}

export const exportCommand: Command = {
  command: 'export [file] [PREFIX]',
  describe: 'Export the keys of a bucket to a file; includes TTLs, and writes to standard output by default',
  builder: (parser) =>
    withPrefix(
      parser.positional('file', {
        type: 'string',
        describe: 'Output file; the extension selects the format, and .gz compresses it',
      }),
    )
      .option('format', { choices: exportFormats, describe: 'Output format, overriding the file extension' })
      .option('revisions', { type: 'boolean', describe: 'Include the revision of each key' })
      .option('bare', {
        type: 'boolean',
        describe: 'In CSV and TSV, do not escape text that a spreadsheet would run as a formula',
      })
      .option('partial', partialOption)
      .option('snapshot', snapshotOption)
      .example('$0 export -b cities cities.csv', 'write a file that `kvctl import` can read')
      .example('$0 export -b cities iceland.csv IS/', 'export only the keys with the prefix IS/')
      .example('$0 export --consistency one saved.ndjson', 'without a majority: export from the surviving replicas')
      .example('$0 export - | gzip > backup.ndjson.gz', 'write to standard output; a .gz file name also compresses'),
  typedOnly: typedSalvage,
  run: runExport,
};
