/**
 * Runs one seed of any simulation. The driver owns the world, the trace, the verdict and the result. A `Simulation`
 * builds the nodes, chooses the workloads, and says how faults begin and end; `mode.ts` selects one by the flags.
 *
 * A run depends on the order of its random draws and scheduled events. Reordering them changes every digest, and makes
 * the recorded seeds of the mutants stale.
 */
import { crc32 } from 'node:zlib';
import { messageOf } from '../../src/base/index.js';
import { initHash } from '../../src/protocol/ring/index.js';
import type { Undo } from '../support/patching.js';
import { assertLinearizable } from './checkers/convergence.js';
import { type RaftChecks, Violation } from './checkers/raft-checks.js';
import type { SimRunCounts, SimRunFailure, SimRunOptions, SimRunResult } from './run.js';
import { zeroTransactionCounts } from './workloads/transaction-load.js';
import { zeroWatchCounts } from './workloads/watch-load.js';
import type { WorkloadSet } from './workloads/workload.js';
import type { SimFault } from './world/faults/faults.js';
import type { SimCluster } from './world/sim-cluster.js';
import type { SimNode } from './world/sim-node.js';
import { formatTraceLine, type SimTrace, SimWorld } from './world/world.js';

/** What the driver gives a simulation. */
export type SimContext = {
  readonly world: SimWorld;
  readonly options: SimRunOptions;
  /** Also adds the event, without its fields, to the digest. */
  readonly trace: SimTrace;
  /** Registers a function that runs when the run has ended, even if it could not start. */
  readonly defer: (undo: Undo) => void;
};

export type Simulation = {
  readonly faults: readonly SimFault[];
  readonly workloads: WorkloadSet;
  /** Injects the faults under load, heals them, and runs the final checks. Throws the first failure. */
  run(): Promise<void>;
  /** The counts that no workload has. */
  readonly counts: Partial<SimRunCounts>;
  /** Precedes the message of a failure. */
  readonly failurePrefix?: string;
};

/** Its constructor draws the settings and the faults. */
export type SimulationClass = new (context: SimContext) => Simulation;

const zeroCounts: SimRunCounts = {
  injected: {},
  operations: { ok: 0, refused: 0, failed: 0, unknown: 0, proven: 0, aged: 0 },
  checked: 0,
  elections: 0,
  snapshots: 0,
  entriesReadBack: 0,
  configurations: 0,
  repairs: 0,
  mapChanges: 0,
  splits: 0,
  valueFiles: 0,
  leaderless: { writes: 0, reads: 0 },
  watches: zeroWatchCounts,
  indexChecks: 0,
  transactions: zeroTransactionCounts,
};

export async function runSeed(kind: SimulationClass, seed: number, options: SimRunOptions): Promise<SimRunResult> {
  await initHash();
  const world = new SimWorld(seed);
  const trace: SimTrace = (node, event, fields) => {
    world.addToDigest(crc32(node + event));
    options.onTrace?.(formatTraceLine(world, node, event, fields));
  };
  const undos: Undo[] = [];
  try {
    const simulation = new kind({ world, options, trace, defer: (undo) => void undos.push(undo) });
    const { workloads, faults } = simulation;
    const error = await findFailure(simulation);
    workloads.close();
    if (error !== undefined)
      options.onTrace?.(`FAILED ${error instanceof Error ? (error.stack ?? error.message) : String(error)}`);
    return {
      seed,
      failure: error === undefined ? undefined : failureOf(error, simulation.failurePrefix),
      faults,
      ...zeroCounts,
      ...simulation.counts,
      ...workloads.counts,
      events: world.eventCount,
      virtualMs: Math.round(world.nowMs),
      digest: world.digest,
      history: workloads.history,
    };
  } finally {
    for (const undo of undos) undo();
  }
}

/** The first failure. A safety violation takes precedence over a failure to recover. */
async function findFailure(simulation: Simulation): Promise<unknown> {
  let failure: unknown;
  try {
    await simulation.run();
  } catch (error) {
    failure = error;
  }
  if (failure !== undefined && !(failure instanceof Violation && failure.check === 'liveness')) return failure;
  try {
    assertLinearizable(simulation.workloads.history);
  } catch (error) {
    return error;
  }
  return failure;
}

export function failureOf(error: unknown, prefix = ''): SimRunFailure {
  const check = error instanceof Violation ? error.check : error instanceof Error ? error.name : 'error';
  return { check, message: prefix + messageOf(error) };
}

const total = <T>(items: readonly T[], countOf: (item: T) => number): number =>
  items.reduce((sum, item) => sum + countOf(item), 0);

/** The counts of Raft's work on these nodes. */
export function countRaftWork(nodes: readonly SimNode[], checks: readonly RaftChecks[]) {
  const counterTotal = (name: string): number => total(nodes, ({ host }) => host?.status.counters[name] ?? 0);
  return {
    elections: total(checks, ({ electionCount }) => electionCount),
    configurations: total(checks, ({ configurationCount }) => configurationCount),
    snapshots: counterTotal('snapshotsInstalled'),
    entriesReadBack: counterTotal('catchUpEntriesRead'),
    repairs: counterTotal('replicasRebuilt'),
  };
}

/** The counts of all work in these self-managed clusters. */
export function countClusterWork(clusters: readonly SimCluster[]) {
  const nodes = clusters.flatMap((cluster) => cluster.nodes);
  const checks = clusters.map((cluster) => cluster.checks);
  return {
    ...countRaftWork(nodes, checks),
    mapChanges: total(clusters, ({ clusterChecks }) => clusterChecks.changes.length),
    splits: total(checks, ({ splitCount }) => splitCount),
    valueFiles: total(nodes, ({ machine }) => machine.valueDisk.counts.removed),
  };
}
