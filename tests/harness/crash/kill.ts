/**
 * Goal: nodes may die at any moment, alone or together, and no acknowledged write is lost, nothing seen vanishes, and the
 * replicas stay equal. Method: a real cluster under load, SIGKILL at random moments, restarts; then everything is read,
 * and the stores of the stopped nodes are compared byte for byte.
 */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { isRingraftError, messageOf, randomBetween, seededRandom } from '../../../src/base/index.js';
import type { DirectClient } from '../../../src/client/direct/index.js';
import type { ClusterMap, NodeStatus } from '../../../src/protocol/wire/index.js';
import { TestCluster } from '../../support/cluster.js';
import { runAndExit, unlessStopped } from '../../support/program-runner.js';
import { freshSeed } from '../../support/seed.js';
import { CrashLoad } from './load.js';
import { CrashNodes } from './nodes.js';
import { compareReplicas, type ReplicaComparison } from './replicas.js';
import { type CrashResult, formatResult, progressLine } from './report.js';
import { ViolationLog } from './violations.js';

const usage = `npm run crash -- [options]: kills nodes of a real cluster under load, checks that nothing is lost.
  --kills N      number of kills (100)
  --seed N       seed of the random choices; printed when not given
  --keep         keep the cluster's directory
  -o json        print the result as one JSON object
`;

/** The minimum that the configuration allows, so that segments are rolled and dropped all the time. */
const segmentBytes = 65_536;
const shards = 24;
const progressIntervalMs = 5000;
/** Only guards against a hang; it is not a performance threshold. */
const settleTimeoutMs = 120_000;
const clientSpecs = [
  { name: 'a', timeoutMs: 10_000 },
  { name: 'b', timeoutMs: 10_000 },
  // A short timeout, so that some outcomes stay unknown.
  { name: 'c', timeoutMs: 400 },
] as const;
const loadShape = { chains: 16, hotChains: 6, singleWriters: 30, readers: 6 };

type VerificationResult = { readonly keysVerified: number; readonly comparison: ReplicaComparison };

type CrashOptions = { readonly kills: number; readonly seed: number; readonly keep: boolean; readonly json: boolean };

function parseOptions(args: readonly string[]): CrashOptions {
  const { values } = parseArgs({
    args: [...args],
    options: {
      kills: { type: 'string', default: '100' },
      seed: { type: 'string', default: String(freshSeed()) },
      keep: { type: 'boolean', default: false },
      output: { type: 'string', short: 'o', default: 'table' },
      help: { type: 'boolean', short: 'h', default: false },
    },
  });
  if (values.help) {
    process.stdout.write(usage);
    process.exit(0);
  }
  const [kills, seed] = [Number(values.kills), Number(values.seed)];
  if (!Number.isInteger(kills) || kills < 1) throw new RangeError(`--kills ${values.kills}: a whole number from 1 on`);
  if (!Number.isInteger(seed) || seed < 0) throw new RangeError(`--seed ${values.seed}: a whole number from 0 on`);
  if (!['table', 'json'].includes(values.output)) throw new RangeError(`-o ${values.output}: table or json`);
  return { kills, seed, keep: values.keep, json: values.output === 'json' };
}

class CrashRun {
  private readonly random;
  private readonly violations = new ViolationLog((text) => this.log(text));
  private readonly load: CrashLoad;
  private readonly startedMs = performance.now();

  constructor(
    private readonly options: CrashOptions,
    private readonly stopSignal: AbortSignal,
  ) {
    this.random = seededRandom(options.seed);
    this.load = new CrashLoad(this.random, this.violations);
  }

  private log(text: string): void {
    (this.options.json ? process.stderr : process.stdout).write(`${text}\n`);
  }

  async run(): Promise<CrashResult> {
    const { kills, seed, keep } = this.options;
    this.log(`seed ${seed}: ${kills} kills, 3 nodes, ${shards} shards, log segments of ${segmentBytes} bytes`);
    const cluster = await TestCluster.create({ shards, settings: { wal: { segmentBytes } } });
    const nodes = new CrashNodes(cluster, this.random, this.violations);
    // The nodes may have got the same signal, so their exit is no longer a violation.
    this.stopSignal.addEventListener('abort', () => nodes.abandon());
    try {
      return await unlessStopped(this.stopSignal, () => this.runInCluster(cluster, nodes));
    } finally {
      nodes.abandon();
      this.log(keep ? `kept ${cluster.directory}` : 'cleaning up');
      await cluster.stop(keep);
    }
  }

  private async runInCluster(cluster: TestCluster, nodes: CrashNodes): Promise<CrashResult> {
    for (const id of cluster.nodeIds) nodes.start(id);
    await cluster.untilLed();
    const observerClient = await cluster.client();
    for (const { name, timeoutMs } of clientSpecs) this.load.start(await cluster.client(timeoutMs), name, loadShape);
    const polling = nodes.poll(observerClient);
    const progressTimer = setInterval(
      () => this.log(progressLine(this.elapsedMs, nodes, this.load)),
      progressIntervalMs,
    );
    try {
      await this.runKills(nodes);
      await nodes.waitUntilRestarted();
    } finally {
      clearInterval(progressTimer);
      await this.load.stop();
    }
    const loadMs = this.elapsedMs;
    const verification = { keysVerified: 0, comparison: { ranges: 0, pairs: 0 } };
    try {
      Object.assign(verification, await this.verify(cluster, nodes, observerClient));
    } catch (error) {
      this.violations.add(`not verified: ${messageOf(error)}`);
    }
    nodes.abandon();
    await polling;
    const { seed } = this.options;
    return { seed, loadMs, nodes, load: this.load, ...verification, violations: this.violations };
  }

  private async verify(
    cluster: TestCluster,
    nodes: CrashNodes,
    observerClient: DirectClient,
  ): Promise<VerificationResult> {
    if (nodes.unexpectedExits > 0) throw new Error('a node is down');
    this.log('the last node is back; waiting for all replicas to catch up');
    const map = await this.waitUntilSettled(observerClient, cluster.nodeIds);
    this.log(`reading ${this.load.keyCount} keys`);
    const keysVerified = await this.load.verify(observerClient);
    await nodes.stopAll();
    this.log('comparing the stores of the stopped nodes');
    const dataDirectory = join(cluster.directory, 'data');
    return { keysVerified, comparison: await compareReplicas(dataDirectory, cluster.nodeIds, map, this.violations) };
  }

  private get elapsedMs(): number {
    return performance.now() - this.startedMs;
  }

  private async runKills(nodes: CrashNodes): Promise<void> {
    for (
      let remainingKills = this.options.kills;
      remainingKills > 0;
      remainingKills = this.options.kills - nodes.kills
    ) {
      const roll = randomBetween(this.random, 1, 20);
      // Sometimes continue almost at once, to hit the middle of a startup or of an election.
      await sleep(roll <= 4 ? randomBetween(this.random, 0, 300) : randomBetween(this.random, 500, 4500));
      if (nodes.unexpectedExits > 0 || nodes.isAbandoned) return;
      if (roll === 20) await nodes.killForLongDowntime();
      else nodes.killRandomNodes(remainingKills);
    }
  }

  /** Until every shard has a leader and every replica has applied as much as it. */
  private async waitUntilSettled(client: DirectClient, nodeIds: readonly string[]): Promise<ClusterMap> {
    const deadlineMs = performance.now() + settleTimeoutMs;
    let lastProblem = 'nothing was answered';
    while (performance.now() < deadlineMs) {
      try {
        const { map, leaders } = await client.map();
        const statuses = await Promise.all(nodeIds.map((id) => client.admin.nodeStatus(id)));
        const laggingShards = map.shards.filter(({ id }, index) => {
          const replicas = statuses.flatMap((status) => status.shards.filter(({ shardId }) => shardId === id));
          const [firstReplica] = replicas;
          const areEqual = replicas.every(
            ({ appliedIndex, lastIndex, damage }) =>
              damage === null && appliedIndex === firstReplica?.lastIndex && lastIndex === firstReplica.lastIndex,
          );
          return leaders[index] === null || replicas.length !== nodeIds.length || !areEqual;
        });
        if (laggingShards.length === 0) return map;
        lastProblem = `not level: ${laggingShards.map(({ id }) => describeReplicas(id, statuses)).join('; ')}`;
      } catch (error) {
        if (!isRingraftError(error)) throw error;
        lastProblem = error.message;
      }
      await sleep(200);
    }
    throw new Error(`the replicas did not come together: ${lastProblem}`);
  }
}

/** Describes the progress of each replica of a shard. */
function describeReplicas(id: number, statuses: readonly NodeStatus[]): string {
  const descriptions = statuses.flatMap(({ nodeId, shards: shardStatuses }) =>
    shardStatuses
      .filter(({ shardId }) => shardId === id)
      .map(({ role, term, appliedIndex, commitIndex, lastIndex }) => {
        return `${nodeId} ${role} term ${term} applied ${appliedIndex} committed ${commitIndex} last ${lastIndex}`;
      }),
  );
  return `shard ${id} (${descriptions.join(', ')})`;
}

runAndExit({
  async run(stopSignal) {
    const options = parseOptions(process.argv.slice(2));
    const outcome = await new CrashRun(options, stopSignal).run();
    process.stdout.write(formatResult(outcome, options.json));
    return outcome.violations.count === 0 ? 0 : 1;
  },
  // A TypeError is what parseArgs throws, and what a bug here would: with its stack they can be told apart.
  usageOf: (error) =>
    error instanceof RangeError ? messageOf(error) : error instanceof TypeError ? error.stack : undefined,
});
