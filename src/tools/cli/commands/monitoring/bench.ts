/** kvctl bench: measures throughput and latency, and optionally compares them with an earlier run. */
import { RingraftError } from '../../../../base/index.js';
import { parseCount, parseDuration, parseSize } from '../../../../base/text/index.js';
import type { RingraftClient } from '../../../../client/core/index.js';
import type { LoadIntensity } from '../../../load-generator/index.js';
import { colorsFor, exitCodes, json, startProgress, write } from '../../../terminal/index.js';
import { compareRuns, type RunComparison } from '../../bench/comparison.js';
import { readEarlierRun } from '../../bench/earlier-run.js';
import { comparisonTable, comparisonWarnings, formatReport } from '../../bench/report.js';
import type { BenchResult } from '../../bench/result.js';
import { type BenchOptions, runBench } from '../../bench/run.js';
import { type BenchOperation, benchOperations, prepopulateKeys, type Workload } from '../../bench/workload.js';
import { type Arguments, type CliCommand, optionalStringArg, stringArg } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import type { Argv } from '../../frame/yargs.js';

const defaultConcurrency = 256;
/** The client's own limit on operations in flight. More would only queue inside the client. */
const defaultMaxInFlight = 8192;

const stringOption = { type: 'string', requiresArg: true } as const;

const builder = (parser: Argv): Argv =>
  parser
    .option('op', { choices: benchOperations, default: 'put', describe: 'Operation to benchmark' })
    .option('concurrency', {
      ...stringOption,
      alias: 'C',
      describe: `Closed loop: number of operations kept in flight [default: ${defaultConcurrency}]`,
    })
    .option('rate', {
      ...stringOption,
      alias: 'r',
      describe: 'Open loop: operations per second; latency counts from the scheduled start, so it includes stalls',
    })
    .option('max-in-flight', {
      ...stringOption,
      describe: `With --rate: maximum operations in flight; further ones are queued [default: ${defaultMaxInFlight}]`,
    })
    .option('value-size', { ...stringOption, alias: 'B', default: '256', describe: 'Value size: 256, 4KiB' })
    .option('seconds', { ...stringOption, alias: 'S', default: '10', describe: 'Duration of the run: 30, 90s, 10m' })
    .option('warmup', { ...stringOption, default: '2', describe: 'Warm-up time in seconds, not measured' })
    .option('keys', { ...stringOption, alias: 'N', default: '100000', describe: 'Number of distinct keys' })
    .option('compare-to', { ...stringOption, describe: 'Compare with an earlier run that was saved with -o json' })
    .example('$0 bench -b bench --op get -C 256', 'linearizable reads, 256 in flight')
    .example('$0 bench --op put -C 1 -o json', 'the latency of a single write')
    .example('$0 bench --rate 5000 -S 10m', '5,000 writes per second for ten minutes')
    .example('$0 bench --rate 5000 -o json > before.json', 'save a run ...')
    .example('$0 bench --rate 5000 --compare-to before.json', '... and compare a later run with it');

function parseLoadIntensity(args: Arguments): LoadIntensity {
  const [rate, concurrency, maxInFlight] = ['rate', 'concurrency', 'maxInFlight'].map((name) =>
    optionalStringArg(args, name),
  );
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

const workloadOf = ({ args: { bucket, consistency }, timeoutMs }: Context, args: Arguments): Workload => ({
  operation: stringArg(args, 'op') as BenchOperation,
  bucket,
  valueBytes: parseSize(stringArg(args, 'valueSize')),
  keys: parseCount(stringArg(args, 'keys'), '--keys', 1),
  consistency: consistency ?? 'linearizable',
  timeoutMs,
});

/**
 * Defaults to quorum reads for a leaderless bucket, which does not order its writes and so has no linearizable reads.
 */
async function withDefaultConsistency(
  { args }: Context,
  client: RingraftClient,
  workload: Workload,
): Promise<Workload> {
  if (args.consistency !== undefined || workload.operation === 'put') return workload;
  const { map } = await client.map(workload.timeoutMs);
  const bucket = map.buckets.find(({ name, isRemoved }) => name === workload.bucket && !isRemoved);
  return bucket?.merging === undefined ? workload : { ...workload, consistency: 'quorum' };
}

async function printResult(
  { io, args }: Context,
  result: BenchResult,
  comparison: RunComparison | undefined,
): Promise<void> {
  const warnings = comparison === undefined ? [] : comparisonWarnings(comparison, result.isInterrupted);
  for (const warning of warnings) io.err.write(`warning: the runs are not comparable: ${warning}\n`);
  if (args.output === 'json') {
    await write(io.out, json({ ...result, ...(comparison === undefined ? {} : { change: comparison }) }));
    return;
  }
  const colors = colorsFor(io.out, io.env);
  await write(io.out, formatReport(result, colors));
  if (comparison === undefined) return;
  const { date, version } = comparison.earlier;
  await write(
    io.out,
    `\ncompared with the run of ${date} (version ${version}):\n${comparisonTable(comparison, colors)}`,
  );
}

export const bench: CliCommand = {
  command: 'bench',
  describe: 'Benchmark throughput and latency: in a closed loop, or at a fixed rate',
  builder,
  async run(context, args) {
    const { io, clock, version } = context;
    const earlierRunPath = optionalStringArg(args, 'compareTo');
    const requestedOptions: BenchOptions = {
      workload: workloadOf(context, args),
      intensity: parseLoadIntensity(args),
      seconds: parseDuration(stringArg(args, 'seconds')) / 1000,
      warmupSeconds: parseDuration(stringArg(args, 'warmup'), 0) / 1000,
      isLive: io.err.isTTY === true && context.args.output !== 'json',
      version,
    };
    // Read the file first, so that an invalid one fails before the benchmark runs.
    const earlierRun = earlierRunPath === undefined ? undefined : readEarlierRun(earlierRunPath);
    const client = await context.connect();
    const options = {
      ...requestedOptions,
      workload: await withDefaultConsistency(context, client, requestedOptions.workload),
    };
    if (options.workload.operation !== 'put') {
      const progress = startProgress(io, 'loading', options.workload.keys, 'keys');
      await prepopulateKeys(client, options.workload, {
        signal: io.signal,
        onLoaded: (keys) => progress.advance(keys),
      });
      progress.stop();
      if (io.signal.aborted) return exitCodes.interrupted;
    }
    const result = await runBench(client, options, { io, clock });
    await printResult(context, result, earlierRun === undefined ? undefined : compareRuns(earlierRun, result));
    return result.isInterrupted ? exitCodes.interrupted : exitCodes.ok;
  },
};
