/** kvctl check: runs a load in a bucket of its own, and checks that the cluster keeps its guarantees meanwhile. */
import { messageOf, RingraftError, systemRandom } from '../../../../base/index.js';
import { formatAge, formatCount } from '../../../../base/text/index.js';
import type { DirectClient } from '../../../../client/direct/index.js';
import { type CheckClient, type ClusterCheckResult, checkCluster } from '../../../checker/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { createTemporaryBucket, removalAdvice, removeTemporaryBucket } from '../../connection/temporary-bucket.js';
import { type Arguments, flag, option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { countFrom, durationMs } from '../../options/parsers.js';
import { formatProgress, formatResult, toJsonResult } from './check-report.js';

const minDefaultClients = 3;
const maxClients = 64;
const defaultClientRate = 50;
/** A slower client would look stalled in the progress lines. */
const minClientRate = 10;
/** The two limits keep every retry within the hour for which the cluster remembers a request id. */
const maxDurationMs = 30 * 60_000;
const maxWaitMs = 10 * 60_000;
/** This bounds the memory. */
const maxOperations = 500_000;
/** Shorter than kvctl's usual timeout, so that a client that is cut off keeps sending. */
const defaultOperationTimeoutMs = 1000;

const checkArgs = {
  duration: option('How long the load runs, at most 30m; Ctrl-C ends it early', { default: '30s', parse: durationMs }),
  clients: option(
    `Number of clients, at most ${maxClients} [default: one per NATS server, at least ${minDefaultClients}]`,
    {
      parse: countFrom(1),
    },
  ),
  rate: option(`Operations per second of all clients together [default: ${defaultClientRate} per client]`, {
    parse: countFrom(1),
  }),
  wait: option('How long to wait for the cluster after the load, at most 10m', { default: '60s', parse: durationMs }),
  keep: flag('Keep the bucket'),
};

type CheckArgs = Arguments<typeof checkArgs>;
type Load = {
  readonly clientCount: number;
  readonly rate: number;
  readonly durationMs: number;
  readonly waitMs: number;
};
type AdminClient = CheckClient & { readonly client: DirectClient };

const exitCodeByVerdict = { passed: exitCodes.ok, violated: exitCodes.error, inconclusive: exitCodes.incomplete };

function parseLoad(args: CheckArgs, serverCount: number): Load {
  const {
    duration,
    wait,
    clients: clientCount = Math.min(maxClients, Math.max(minDefaultClients, serverCount)),
  } = args;
  const { rate = defaultClientRate * clientCount } = args;
  const refuse = (message: string): never => {
    throw new RingraftError('BAD_REQUEST', message);
  };
  if (duration > maxDurationMs) refuse('--duration must be at most 30m. For a longer test, run the check repeatedly');
  if (wait > maxWaitMs) refuse('--wait must be at most 10m');
  if (clientCount > maxClients) refuse(`--clients must be at most ${maxClients}, not ${clientCount}`);
  if (rate < minClientRate * clientCount)
    refuse(`--rate must be at least ${minClientRate} per client: ${minClientRate * clientCount}, not ${rate}`);
  const operationCount = (rate * duration) / 1000;
  if (operationCount > maxOperations)
    refuse(
      `a check can hold ${formatCount(maxOperations)} operations, and this one would make ${formatCount(operationCount)}. Lower --rate or --duration`,
    );
  return { clientCount, rate, durationMs: duration, waitMs: wait };
}

/** A URL without its scheme, and without the credentials that it may contain. */
const addressOf = (url: string): string => url.replace(/^.*@|^\w+:\/\//, '');

/** Gives the servers to the clients in turn, so that a partition has clients on each of its sides. */
async function connectClients(context: Context, count: number): Promise<readonly AdminClient[]> {
  const { servers } = context.connectionSettings;
  const attempts = Array.from({ length: count }, async (_, index) => {
    const url = servers[index % servers.length] as string;
    const [name, server] = [`c${index + 1}`, addressOf(url)];
    try {
      return [{ name, server, client: await context.connectThrough(url) }];
    } catch (error) {
      context.warn(`client ${name} is left out, because it cannot connect through ${server}: ${messageOf(error)}`);
      return [];
    }
  });
  const clients = (await Promise.all(attempts)).flat();
  if (clients.length === 0) throw new RingraftError('UNREACHABLE', 'no client could connect');
  return clients;
}

async function checkInBucket(
  context: Context,
  clients: readonly AdminClient[],
  load: Load,
  keepsBucket: boolean,
): Promise<number> {
  const { clock, args, timeoutMs, signal } = context;
  const admin = await context.connect();
  const { map } = await admin.map(timeoutMs);
  const bucket = await createTemporaryBucket(context, 'check');
  let result: ClusterCheckResult | undefined;
  let isBucketRemoved = false;
  try {
    context.remark(
      `checking cluster ${context.cluster} for ${formatAge(load.durationMs)}, in the new bucket ${bucket}\n`,
    );
    result = await checkCluster({
      ...load,
      clock,
      signal,
      clients,
      map,
      bucket,
      random: systemRandom,
      consistency: args.consistency ?? 'linearizable',
      timeoutMs: args.timeout === undefined ? defaultOperationTimeoutMs : timeoutMs,
      onProgress: (progress) => context.remark(formatProgress(progress)),
      onLoadEnd() {
        const note = context.signal.aborted
          ? `; a second Ctrl-C exits without a verdict and leaves bucket ${bucket}`
          : '';
        context.remark(`the load has ended; reading the data back${note}\n`);
      },
    });
  } finally {
    // A cluster that has not answered for all of `--wait` is not given that time again.
    const removalMs = result?.isReadBack === true ? Math.max(timeoutMs, load.waitMs) : timeoutMs;
    const clientPerServer = [...new Map(clients.map(({ server, client }) => [server, client])).values()];
    if (keepsBucket) context.warn(`bucket ${bucket} is kept. ${removalAdvice(bucket)}`);
    else isBucketRemoved = await removeTemporaryBucket(context, clientPerServer, bucket, removalMs);
  }
  const clientsLeftOut = load.clientCount - clients.length;
  const data = { cluster: context.cluster, bucket, bucketRemoved: isBucketRemoved, clientsLeftOut };
  await context.print({ ...data, ...toJsonResult(result) }, formatResult(context, result, clientsLeftOut));
  return exitCodeByVerdict[result.verdict];
}

export const check = defineCommand({
  name: 'check',
  describe: 'Check consistency under faults: run a load in a temporary bucket, and verify every response',
  args: checkArgs,
  examples: [
    ['kvctl check --duration 2m', 'meanwhile, cut the network from another terminal'],
    ['kvctl check -c admin.config.json -o json', 'check a deployment'],
    ['kvctl check --consistency one', 'see a violation: these reads may be stale'],
  ],
  epilogue:
    "The check injects no faults: use `kvctl fault` or your own scripts. It needs an administrator's " +
    'login. Reads are linearizable and an operation times out after 1s, unless --consistency or ' +
    '--timeout is given. Exit codes: 0 passed, 1 violation or error, 8 inconclusive.',
  async run(context, args) {
    if (context.isOnCommandLine('bucket'))
      context.warn('--bucket has no effect: the check creates a bucket of its own');
    const load = parseLoad(args, context.connectionSettings.servers.length);
    // This connection comes first, because its errors explain a wrong address or login.
    await context.connect();
    const clients = await connectClients(context, load.clientCount);
    try {
      return await checkInBucket(context, clients, load, args.keep);
    } finally {
      await Promise.allSettled(clients.map(({ client }) => client.close()));
    }
  },
});
