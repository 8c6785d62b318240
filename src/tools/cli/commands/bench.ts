/** kvctl bench: measures throughput and latency, and optionally compares them with an earlier run. */
import { RingraftError } from '../../../base/index.js';
import { parseCount, parseDuration, parseSize } from '../../../base/text/index.js';
import type { RingraftClient } from '../../../client/core/index.js';
import type { Pressure } from '../../load-generator/index.js';
import { colorsFor, exitCodes, json, startProgress, write } from '../../terminal/index.js';
import { type Comparison, comparisonOf } from '../bench/comparison.js';
import { readEarlierRun } from '../bench/earlier-run.js';
import { comparisonTable, comparisonWarnings, reportOf } from '../bench/report.js';
import type { BenchResult } from '../bench/result.js';
import { type BenchOptions, runBench } from '../bench/run.js';
import { type BenchOperation, benchOperations, loadKeys, type Workload } from '../bench/workload.js';
import { type Arguments, type Command, optionalText, text } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import type { Argv } from '../frame/yargs.js';

const defaultConcurrency = 256;
/** The client's own limit on operations in flight. More would only queue inside the client. */
const defaultMaxInFlight = 8192;

const optional = { type: 'string', requiresArg: true } as const;

const builder = (parser: Argv): Argv =>
  parser
    .option('op', { choices: benchOperations, default: 'put', describe: 'Operation to benchmark' })
    .option('concurrency', {
      ...optional,
      alias: 'C',
      describe: `Closed loop: number of operations kept in flight [default: ${defaultConcurrency}]`,
    })
    .option('rate', {
      ...optional,
      alias: 'r',
      describe: 'Open loop: operations per second; latency counts from the scheduled start, so it includes stalls',
    })
    .option('max-in-flight', {
      ...optional,
      describe: `With --rate: maximum operations in flight; further ones are queued [default: ${defaultMaxInFlight}]`,
    })
    .option('value-size', { ...optional, alias: 'B', default: '256', describe: 'Value size: 256, 4KiB' })
    .option('seconds', { ...optional, alias: 'S', default: '10', describe: 'Duration of the run: 30, 90s, 10m' })
    .option('warmup', { ...optional, default: '2', describe: 'Warm-up time in seconds, not measured' })
    .option('keys', { ...optional, alias: 'N', default: '100000', describe: 'Number of distinct keys' })
    .option('compare-to', { ...optional, describe: 'Compare with an earlier run that was saved with -o json' })
    .example('$0 bench -b bench --op get -C 256', 'linearizable reads, 256 in flight')
    .example('$0 bench --op put -C 1 -o json', 'the latency of a single write')
    .example('$0 bench --rate 5000 -S 10m', '5,000 writes per second for ten minutes')
    .example('$0 bench --rate 5000 -o json > before.json', 'save a run ...')
    .example('$0 bench --rate 5000 --compare-to before.json', '... and compare a later run with it');

function pressureOf(args: Arguments): Pressure {
  const [rate, concurrency, maxInFlight] = ['rate', 'concurrency', 'maxInFlight'].map((name) =>
    optionalText(args, name),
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
  operation: text(args, 'op') as BenchOperation,
  bucket,
  valueBytes: parseSize(text(args, 'valueSize')),
  keys: parseCount(text(args, 'keys'), '--keys', 1),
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

async function show({ io, args }: Context, result: BenchResult, comparison: Comparison | undefined): Promise<void> {
  const warnings = comparison === undefined ? [] : comparisonWarnings(comparison, result.isInterrupted);
  for (const warning of warnings) io.err.write(`warning: the runs are not comparable: ${warning}\n`);
  if (args.output === 'json') {
    await write(io.out, json({ ...result, ...(comparison === undefined ? {} : { change: comparison }) }));
    return;
  }
  const colors = colorsFor(io.out, io.env);
  await write(io.out, reportOf(result, colors));
  if (comparison === undefined) return;
  const { date, version } = comparison.earlier;
  await write(
    io.out,
    `\ncompared with the run of ${date} (version ${version}):\n${comparisonTable(comparison, colors)}`,
  );
}

export const bench: Command = {
  command: 'bench',
  describe: 'Benchmark throughput and latency: in a closed loop, or at a fixed rate',
  builder,
  async run(context, args) {
    const { io, clock, version } = context;
    const comparedPath = optionalText(args, 'compareTo');
    const asked: BenchOptions = {
      workload: workloadOf(context, args),
      pressure: pressureOf(args),
      seconds: parseDuration(text(args, 'seconds')) / 1000,
      warmupSeconds: parseDuration(text(args, 'warmup'), 0) / 1000,
      isLive: io.err.isTTY === true && context.args.output !== 'json',
      version,
    };
    // Read the file first, so that an invalid one fails before the benchmark runs.
    const earlier = comparedPath === undefined ? undefined : readEarlierRun(comparedPath);
    const client = await context.connect();
    const options = { ...asked, workload: await withDefaultConsistency(context, client, asked.workload) };
    if (options.workload.operation !== 'put') {
      const progress = startProgress(io, 'loading', options.workload.keys, 'keys');
      await loadKeys(client, options.workload, { signal: io.signal, onLoaded: (keys) => progress.advance(keys) });
      progress.stop();
      if (io.signal.aborted) return exitCodes.interrupted;
    }
    const result = await runBench(client, options, { io, clock });
    await show(context, result, earlier === undefined ? undefined : comparisonOf(earlier, result));
    return result.isInterrupted ? exitCodes.interrupted : exitCodes.ok;
  },
};
