/**
 * The network partition step of the tour, which demonstrates leaderless buckets. It partitions a temporary second
 * cluster with one nats-server per node, writes the same key on both sides, and checks that neither write is lost.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { isRingraftError, type NodeId, nodeId, pause, systemClock } from '../../../base/index.js';
import { formatAge } from '../../../base/text/index.js';
import type { DirectClient } from '../../../client/direct/index.js';
import type { GetResult } from '../../../protocol/calls/index.js';
import { runBucketCommand } from '../../../router/admin-tasks/index.js';
import { brokerOf, injectFault, removeFault } from '../../faults/index.js';
import {
  killLocalCluster,
  type LocalState,
  localFaultTarget,
  planProxyNetwork,
  realSystem,
  startLocalCluster,
  waitUntilReady,
} from '../../local-cluster/index.js';
import type { Io } from '../../terminal/index.js';
import { CheckFailed, check } from './steps.js';

export type PartitionDemo = {
  readonly io: Io;
  /** With `node`, that node coordinates all leaderless operations, so the client reads its own writes. */
  readonly connect: (state: LocalState, timeoutMs: number, node?: NodeId) => Promise<DirectClient>;
  readonly configPath: string;
  /** The state directory of the tour's main cluster. The second cluster uses a subdirectory of it. */
  readonly stateDirectory: string;
  readonly printLine: (text: string) => void;
  /** Rejects when the tour is interrupted. */
  readonly interrupted: Promise<never>;
};

const bucket = 'carts';
const key = 'anna';
const sideNodes = ['n1', 'n2'] as const;
const timeoutMs = 10_000;
const pollMs = 20;

const secondClusterDirectory = (stateDirectory: string): string => join(stateDirectory, 'cut');

/** Kills and deletes the second cluster, including one left behind by an earlier run. */
export async function removePartitionCluster(stateDirectory: string): Promise<void> {
  const directory = secondClusterDirectory(stateDirectory);
  await killLocalCluster(directory);
  rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
}

/**
 * Returns the rows for the tour's summary. If the second cluster cannot start on this machine, prints the reason and
 * returns none.
 */
export async function runPartitionDemo(demo: PartitionDemo): Promise<string[][]> {
  const { stateDirectory, interrupted } = demo;
  const clients: DirectClient[] = [];
  try {
    const state = await startSecondCluster(demo);
    if (state === undefined) return [];
    const connectVia = async (node: string): Promise<DirectClient> => {
      const brokers = state.brokers.filter(({ name }) => name === brokerOf(node));
      const client = await demo.connect({ ...state, brokers }, timeoutMs, nodeId(node));
      clients.push(client);
      return client;
    };
    const connected = Promise.all([connectVia(sideNodes[0]), connectVia(sideNodes[1])]);
    await Promise.race([
      connected.then(([leftClient, rightClient]) => runScenario(demo, state, leftClient, rightClient)),
      interrupted,
    ]);
    return [['carts written on both sides of a partition, and kept', '2 of 2']];
  } finally {
    await Promise.all(clients.map((client) => client.close().catch(() => {})));
    await removePartitionCluster(stateDirectory);
  }
}

/** Starts the second cluster. If it does not come up, prints the reason and returns undefined. */
async function startSecondCluster(demo: PartitionDemo): Promise<LocalState | undefined> {
  const { io, connect, configPath, stateDirectory, printLine, interrupted } = demo;
  const directory = secondClusterDirectory(stateDirectory);
  const options = { configPath, stateDirectory: directory, port: 0, nodes: 3, shards: 1, fresh: true } as const;
  const startedMs = performance.now();
  try {
    // This call is not raced against the interrupt, because processes started after the cleanup would leak.
    const state = await startLocalCluster({ ...options, planNetwork: planProxyNetwork }, io.env);
    await Promise.race([waitUntilReady(directory, state, connect), interrupted]);
    const elapsedText = formatAge(performance.now() - startedMs);
    printLine(`  a second cluster, with one nats-server for each node: n1, n2, n3 (${elapsedText})`);
    return state;
  } catch (error) {
    if (io.signal.aborted || !isRingraftError(error, 'UNREACHABLE')) throw error;
    printLine(`  skipped, because a second cluster could not be started: ${error.message}`);
    return undefined;
  }
}

async function runScenario(
  { io, stateDirectory, printLine }: PartitionDemo,
  state: LocalState,
  leftClient: DirectClient,
  rightClient: DirectClient,
): Promise<void> {
  const clients = [leftClient, rightClient];
  const command = { op: 'createBucket', name: bucket, mode: 'leaderless', merge: 'siblings' } as const;
  const { epoch } = await runBucketCommand(leftClient, command, timeoutMs);
  await waitForMapEpoch(leftClient, state, epoch);
  printLine(`  bucket ${bucket} is leaderless: it accepts reads and writes during a partition`);
  const firstCart = 'tea';
  await leftClient.put(bucket, key, firstCart);
  const firstResults = await waitForValues(clients, [firstCart]);
  printLine(`  the cart of ${key}: "${firstCart}"`);

  const faultTarget = localFaultTarget(secondClusterDirectory(stateDirectory), state, realSystem);
  const partitionFault = await injectFault(
    faultTarget,
    { kind: 'split', groups: [['n1'], ['n2', 'n3']] },
    { evidenceTimeoutMs: timeoutMs, requiresEvidence: true, signal: io.signal },
  );
  printLine('  partitioned into n1 | n2, n3: no messages pass between the sides');
  const carts = ['tea, honey', 'tea, two cups'];
  for (const [index, client] of clients.entries()) {
    const cart = carts[index] as string;
    const startedMs = performance.now();
    const { copies } = await client.put(bucket, key, cart, causalContextOf(firstResults[index]));
    const elapsedText = formatAge(performance.now() - startedMs);
    const readValues = valuesIn(await client.get(bucket, key));
    check(
      haveSameValues(readValues, [cart]),
      `at ${sideNodes[index]} ${key} holds ${readValues.join(' and ')}, not ${cart}`,
    );
    printLine(`    at ${sideNodes[index]}: "${cart}" is written (replicas: ${copies}, ${elapsedText}), and read there`);
  }

  await removeFault(faultTarget, partitionFault);
  const healedMs = performance.now();
  const [, siblingsResult] = await waitForValues(clients, carts);
  printLine(`  healed: ${formatAge(performance.now() - healedMs)} later both sides have both values, as siblings`);
  for (const cart of valuesIn(siblingsResult)) printLine(`    "${cart}"`);
  const resolvedCart = 'tea, honey, two cups';
  await rightClient.put(bucket, key, resolvedCart, causalContextOf(siblingsResult));
  await waitForValues(clients, [resolvedCart]);
  printLine(`  resolved by a write that had seen both: all clients read "${resolvedCart}" now`);
}

const valuesIn = (result: GetResult | undefined): readonly string[] =>
  result === undefined ? [] : (result.siblings ?? [result.value]).map((value) => value.toString());

function causalContextOf(result: GetResult | undefined): { readonly context: string } {
  if (result?.context === undefined) throw new CheckFailed(`${key} is missing`);
  return { context: result.context };
}

const haveSameValues = (values: readonly string[], otherValues: readonly string[]): boolean =>
  values.length === otherValues.length && values.every((value) => otherValues.includes(value));

/**
 * Waits until every node knows the new bucket, because a partitioned node could not learn of it later. Each node is
 * queried directly, since the manager's view may be ten seconds old.
 */
async function waitForMapEpoch(client: DirectClient, { nodes }: LocalState, epoch: number): Promise<void> {
  const isEpochKnown = async (): Promise<boolean> => {
    const responses = await Promise.allSettled(nodes.map(({ id }) => client.admin.mapEpoch(id)));
    return responses.every((response) => response.status === 'fulfilled' && response.value >= epoch);
  };
  for (const deadlineMs = performance.now() + timeoutMs; !(await isEpochKnown()); await pause(systemClock, pollMs)) {
    if (performance.now() > deadlineMs) throw new CheckFailed(`not every node knows the bucket ${bucket}`);
  }
}

/** Returns the reads that had the values. A further read may miss one of them, until all replicas have it. */
async function waitForValues(
  clients: readonly DirectClient[],
  expectedValues: readonly string[],
): Promise<(GetResult | undefined)[]> {
  const deadlineMs = performance.now() + timeoutMs;
  for (;;) {
    const results = await Promise.all(clients.map((client) => client.get(bucket, key)));
    const valuesBySide = results.map(valuesIn);
    if (valuesBySide.every((values) => haveSameValues(values, expectedValues))) return results;
    if (performance.now() > deadlineMs) {
      const actualTexts = valuesBySide.map(
        (values, index) => `at ${sideNodes[index]} ${key} holds "${values.join('" and "')}"`,
      );
      throw new CheckFailed(`${actualTexts.join(', ')}; expected on both sides: "${expectedValues.join('" and "')}"`);
    }
    await pause(systemClock, pollMs);
  }
}
