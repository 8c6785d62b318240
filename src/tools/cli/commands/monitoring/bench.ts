/** kvctl bench: measures throughput and latency, and optionally compares them with an earlier run. */
import { RingraftError } from '../../../../base/index.js';
import { parseCount, parseSize } from '../../../../base/text/index.js';
import type { ClusterClient } from '../../../../protocol/calls/index.js';
import type { LoadIntensity } from '../../../load-generator/index.js';
import { colorsFor, exitCodes, startProgress } from '../../../terminal/index.js';
import { compareRuns, type RunComparison } from '../../bench/comparison.js';
import { readEarlierRun } from '../../bench/earlier-run.js';
import { comparisonTable, comparisonWarnings, formatReport } from '../../bench/report.js';
import type { BenchResult } from '../../bench/result.js';
import { type BenchOptions, runBench } from '../../bench/run.js';
import { benchOperations, prepopulateKeys, type Workload } from '../../bench/workload.js';
import { createTemporaryBucket, removeTemporaryBucket } from '../../connection/temporary-bucket.js';
import { type Arguments, choice, option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { countFrom, durationMs, durationMsOrZero } from '../../options/parsers.js';

const defaultConcurrency = 256;
/** The client's own limit on operations in flight. More would only queue inside the client. */
const defaultMaxInFlight = 8192;

function parseLoadIntensity(args: BenchArgs): LoadIntensity {
  const { rate, concurrency, maxInFlight } = args;
  if (rate === undefined) {
    if (maxInFlight !== undefined) {
      throw new RingraftError(
        'BAD_REQUEST',
        '--max-in-flight requires --rate. Without a fixed rate, use --concurrency',
      );
    }
    return {
      type: 'closed',
      concurrency: parseCount(concurrency ?? String(defaultConcurrency), '--concurrency', 1),
    };
  }
  if (concurrency !== undefined) {
    throw new RingraftError(
      'BAD_REQUEST',
      '--rate cannot be combined with --concurrency. To limit the operations in flight, use --max-in-flight',
    );
  }
  return {
    type: 'open',
    rate: parseCount(rate, '--rate', 1),
    maxInFlight: parseCount(maxInFlight ?? String(defaultMaxInFlight), '--max-in-flight', 1),
  };
}

const workloadOf = ({ args: { bucket, consistency }, timeoutMs }: Context, args: BenchArgs): Workload => ({
  operation: args.op,
  bucket,
  valueBytes: args.valueSize,
  keys: args.keys,
  consistency: consistency ?? 'linearizable',
  timeoutMs,
});

/**
 * Defaults to quorum reads for a leaderless bucket, which does not order its writes and so has no linearizable reads.
 */
async function withDefaultConsistency({ args }: Context, client: ClusterClient, workload: Workload): Promise<Workload> {
  if (args.consistency !== undefined || workload.operation === 'put') return workload;
  const { map } = await client.map(workload.timeoutMs);
  const bucket = map.buckets.find(({ name, isRemoved }) => name === workload.bucket && !isRemoved);
  return bucket?.merging === undefined ? workload : { ...workload, consistency: 'quorum' };
}

/** Returns undefined if Ctrl-C came before the measurement. */
async function measure(context: Context, requestedOptions: BenchOptions): Promise<BenchResult | undefined> {
  const { io, clock } = context;
  const client = await context.connect();
  const workload = await withDefaultConsistency(context, client, requestedOptions.workload);
  if (workload.operation !== 'put') {
    const progress = startProgress(io, 'loading', workload.keys, 'keys');
    await prepopulateKeys(client, workload, { signal: io.signal, onLoaded: (keys) => progress.advance(keys) });
    progress.stop();
    if (io.signal.aborted) return undefined;
  }
  return runBench(client, { ...requestedOptions, workload }, { io, clock });
}

async function measureInTemporaryBucket(context: Context, options: BenchOptions): Promise<BenchResult | undefined> {
  const bucket = await createTemporaryBucket(context, 'bench');
  try {
    const result = await measure(context, { ...options, workload: { ...options.workload, bucket } });
    // The random name would make any two runs differ in their settings.
    return result && { ...result, setting: { ...result.setting, bucket: '(temporary)' } };
  } finally {
    await removeTemporaryBucket(context, [await context.connect()], bucket, context.timeoutMs);
  }
}

async function printResult(
  context: Context,
  result: BenchResult,
  comparison: RunComparison | undefined,
): Promise<void> {
  const { io } = context;
  const warnings = comparison === undefined ? [] : comparisonWarnings(comparison, result.isInterrupted);
  for (const warning of warnings) io.err.write(`warning: the runs are not comparable: ${warning}\n`);
  await context.print({ ...result, ...(comparison === undefined ? {} : { change: comparison }) }, () => {
    const colors = colorsFor(io.out, io.env);
    const report = formatReport(result, colors);
    if (comparison === undefined) return report;
    const { date, version } = comparison.earlier;
    return `${report}\ncompared with the run of ${date} (version ${version}):\n${comparisonTable(comparison, colors)}`;
  });
}

const benchArgs = {
  op: choice('Operation to benchmark', benchOperations, { default: 'put' }),
  concurrency: option(`Closed loop: number of operations kept in flight [default: ${defaultConcurrency}]`, {
    alias: 'C',
  }),
  rate: option('Open loop: operations per second; latency counts from the scheduled start, so it includes stalls', {
    alias: 'r',
  }),
  maxInFlight: option(
    `With --rate: maximum operations in flight; further ones are queued [default: ${defaultMaxInFlight}]`,
  ),
  valueSize: option('Value size: 256, 4KiB', { alias: 'B', default: '256', parse: parseSize }),
  seconds: option('Duration of the run: 30, 90s, 10m', { alias: 'S', default: '10', parse: durationMs }),
  warmup: option('Warm-up time in seconds, not measured', { default: '2', parse: durationMsOrZero }),
  keys: option('Number of distinct keys', { alias: 'N', default: '100000', parse: countFrom(1) }),
  compareTo: option('Compare with an earlier run that was saved with -o json'),
};

type BenchArgs = Arguments<typeof benchArgs>;

export const bench = defineCommand({
  name: 'bench',
  describe: 'Benchmark throughput and latency: in a closed loop, or at a fixed rate',
  args: benchArgs,
  examples: [
    ['kvctl bench --op get -C 256', 'linearizable reads, 256 in flight'],
    ['kvctl bench --op put -C 1 -o json', 'the latency of a single write'],
    ['kvctl bench --rate 5000 -S 10m', '5,000 writes per second for ten minutes'],
    ['kvctl bench --rate 5000 -o json > before.json', 'save a run ...'],
    ['kvctl bench --rate 5000 --compare-to before.json', '... and compare a later run with it'],
  ],
  epilogue:
    "It needs an administrator's login, and uses a temporary bucket. With -b it uses that bucket instead, and leaves its keys there, under bench/.\n" +
    'With --rate, the row "due" measures latency from the time at which an operation was scheduled, and ' +
    '"sent" from the time at which it was sent. Latencies cover only successful operations. The exit code is 1 if every operation fails.',
  async run(context, args) {
    const { io, version } = context;
    const earlierRunPath = args.compareTo;
    const options: BenchOptions = {
      workload: workloadOf(context, args),
      intensity: parseLoadIntensity(args),
      seconds: args.seconds / 1000,
      warmupSeconds: args.warmup / 1000,
      isLive: io.err.isTTY === true && !context.wantsJson,
      version,
    };
    // Read the file first, so that an invalid one fails before the benchmark runs.
    const earlierRun = earlierRunPath === undefined ? undefined : readEarlierRun(earlierRunPath);
    const result = await (context.isOnCommandLine('bucket') ? measure : measureInTemporaryBucket)(context, options);
    if (result === undefined) return exitCodes.interrupted;
    await printResult(context, result, earlierRun === undefined ? undefined : compareRuns(earlierRun, result));
    if (result.isInterrupted) return exitCodes.interrupted;
    return result.ok === 0 && result.failed + result.unknown > 0 ? exitCodes.error : exitCodes.ok;
  },
});
