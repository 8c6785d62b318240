/**
 * The network partition step of the tour, which demonstrates leaderless buckets. It partitions a temporary second
 * cluster with one nats-server per node, writes the same key on both sides, and checks that neither write is lost.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { isRingraftError, pause, systemClock } from '../../../base/index.js';
import { formatAge } from '../../../base/text/index.js';
import { runBucketCommand } from '../../../client/admin/index.js';
import type { GetResult, RingraftClient } from '../../../client/core/index.js';
import { brokerOf, injectFault, removeFault } from '../../faults/index.js';
import {
  type Connect,
  killLocalCluster,
  type LocalState,
  localFaultTarget,
  startLocalCluster,
  systemPorts,
  untilReady,
} from '../../local-cluster/index.js';
import type { Io } from '../../terminal/index.js';
import { CheckFailed, check } from './steps.js';

export type Cut = {
  readonly io: Io;
  readonly connect: Connect;
  readonly configPath: string;
  /** The state directory of the tour's main cluster. The second cluster uses a subdirectory of it. */
  readonly stateDirectory: string;
  readonly say: (text: string) => void;
  /** Rejects when the tour is interrupted. */
  readonly interrupted: Promise<never>;
};

const bucket = 'carts';
const key = 'anna';
const sides = ['n1', 'n2'] as const;
const timeoutMs = 10_000;
const pollMs = 20;

const directoryOf = (stateDirectory: string): string => join(stateDirectory, 'cut');

/** Kills and deletes the second cluster, including one left behind by an earlier run. */
export async function endPartitionCluster(stateDirectory: string): Promise<void> {
  const directory = directoryOf(stateDirectory);
  await killLocalCluster(directory);
  rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
}

/**
 * Returns the rows for the tour's summary. If the second cluster cannot start on this machine, prints the reason and
 * returns none.
 */
export async function showPartition(cut: Cut): Promise<string[][]> {
  const { stateDirectory, interrupted } = cut;
  const clients: RingraftClient[] = [];
  try {
    const state = await begin(cut);
    if (state === undefined) return [];
    const beside = async (node: string): Promise<RingraftClient> => {
      const brokers = state.brokers.filter(({ name }) => name === brokerOf(node));
      const client = await cut.connect({ ...state, brokers }, timeoutMs);
      clients.push(client);
      return client;
    };
    const connected = Promise.all([beside(sides[0]), beside(sides[1])]);
    await Promise.race([connected.then(([here, there]) => play(cut, state, here, there)), interrupted]);
    return [['carts written on both sides of a partition, and kept', '2 of 2']];
  } finally {
    await Promise.all(clients.map((client) => client.close().catch(() => {})));
    await endPartitionCluster(stateDirectory);
  }
}

/** Starts the second cluster. If it does not come up, prints the reason and returns undefined. */
async function begin(cut: Cut): Promise<LocalState | undefined> {
  const { io, connect, configPath, stateDirectory, say, interrupted } = cut;
  const directory = directoryOf(stateDirectory);
  const options = { configPath, stateDirectory: directory, port: 0, nodes: 3, shards: 1, fresh: true } as const;
  const startedMs = performance.now();
  try {
    // This call is not raced against the interrupt, because processes started after the cleanup would leak.
    const state = await startLocalCluster({ ...options, backend: 'proxy' }, io.env);
    await Promise.race([untilReady(directory, state, connect), interrupted]);
    const took = formatAge(performance.now() - startedMs);
    say(`  a second cluster, with one nats-server for each node: n1, n2, n3 (${took})`);
    return state;
  } catch (error) {
    if (io.signal.aborted || !isRingraftError(error, 'UNREACHABLE')) throw error;
    say(`  skipped, because a second cluster could not be started: ${error.message}`);
    return undefined;
  }
}

async function play(
  { io, stateDirectory, say }: Cut,
  state: LocalState,
  here: RingraftClient,
  there: RingraftClient,
): Promise<void> {
  const clients = [here, there];
  const order = { op: 'createBucket', name: bucket, mode: 'leaderless', merge: 'siblings' } as const;
  const { epoch } = await runBucketCommand(here, order, timeoutMs);
  await untilAllKnow(here, state, epoch);
  say(`  bucket ${bucket} is leaderless: it accepts reads and writes during a partition`);
  const first = 'tea';
  await here.put(bucket, key, first);
  await untilBothHold(clients, [first]);
  say(`  the cart of ${key}: "${first}"`);

  const ground = localFaultTarget(directoryOf(stateDirectory), state, systemPorts);
  const split = await injectFault(
    ground,
    { kind: 'split', groups: [['n1'], ['n2', 'n3']] },
    { seenTimeoutMs: timeoutMs, mustShow: true, signal: io.signal },
  );
  say('  partitioned into n1 | n2, n3: no messages pass between the sides');
  const carts = ['tea, honey', 'tea, two cups'];
  for (const [at, client] of clients.entries()) {
    const cart = carts[at] as string;
    const startedMs = performance.now();
    const { copies } = await client.put(bucket, key, cart, havingSeen(await client.get(bucket, key)));
    const took = formatAge(performance.now() - startedMs);
    const seen = valuesIn(await client.get(bucket, key));
    check(isSame(seen, [cart]), `at ${sides[at]} ${key} holds ${seen.join(' and ')}, not ${cart}`);
    say(`    at ${sides[at]}: "${cart}" is written (replicas: ${copies}, ${took}), and read there`);
  }

  await removeFault(ground, split);
  const healedMs = performance.now();
  await untilBothHold(clients, carts);
  say(`  healed: ${formatAge(performance.now() - healedMs)} later both sides have both values, as siblings`);
  const both = await there.get(bucket, key);
  for (const cart of valuesIn(both)) say(`    "${cart}"`);
  const settled = 'tea, honey, two cups';
  await there.put(bucket, key, settled, havingSeen(both));
  await untilBothHold(clients, [settled]);
  say(`  resolved by a write that had seen both: all clients read "${settled}" now`);
}

const valuesIn = (found: GetResult | undefined): readonly string[] =>
  found === undefined ? [] : (found.siblings ?? [found.value]).map((value) => value.toString());

function havingSeen(found: GetResult | undefined): { readonly context: string } {
  if (found?.context === undefined) throw new CheckFailed(`${key} is missing`);
  return { context: found.context };
}

const isSame = (some: readonly string[], others: readonly string[]): boolean =>
  some.length === others.length && some.every((value) => others.includes(value));

/**
 * Waits until every node knows the new bucket, because a partitioned node could not learn of it later. Each node is
 * queried directly, since the manager's view may be ten seconds old.
 */
async function untilAllKnow(client: RingraftClient, { nodes }: LocalState, epoch: number): Promise<void> {
  const look = async (): Promise<boolean> => {
    const answers = await Promise.allSettled(nodes.map(({ id }) => client.mapEpoch(id)));
    return answers.every((answer) => answer.status === 'fulfilled' && answer.value >= epoch);
  };
  for (const deadlineMs = performance.now() + timeoutMs; !(await look()); await pause(systemClock, pollMs)) {
    if (performance.now() > deadlineMs) throw new CheckFailed(`not every node knows the bucket ${bucket}`);
  }
}

async function untilBothHold(clients: readonly RingraftClient[], wanted: readonly string[]): Promise<void> {
  const deadlineMs = performance.now() + timeoutMs;
  for (;;) {
    const held = await Promise.all(clients.map(async (client) => valuesIn(await client.get(bucket, key))));
    if (held.every((values) => isSame(values, wanted))) return;
    if (performance.now() > deadlineMs) {
      const told = held.map((values, at) => `at ${sides[at]} ${key} holds "${values.join('" and "')}"`);
      throw new CheckFailed(`${told.join(', ')}; expected on both sides: "${wanted.join('" and "')}"`);
    }
    await pause(systemClock, pollMs);
  }
}
