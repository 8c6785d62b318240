/**
 * The nodes of a crash run: kills them with SIGKILL, restarts them, and detects one that exits by itself.
 *
 * Invariant: a node that exits without having been killed either refused to start or failed. Both are violations.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { isRingraftError, type Random, randomBetween } from '../../../src/base/index.js';
import type { DirectClient } from '../../../src/client/direct/index.js';
import type { NodeProcess, TestCluster } from '../../support/cluster.js';
import type { ViolationLog } from './violations.js';

const pollIntervalMs = 500;
const pollTimeoutMs = 2000;
const keptLogBytes = 3000;
const longDowntimeMs = [8000, 12_000] as const;

/** The counters of a node's status that are summed over all its incarnations. */
const summedCounters = ['logTrims', 'snapshotsSent', 'snapshotsInstalled'] as const;
export type CounterSums = Record<(typeof summedCounters)[number] | 'segments', number>;
type Incarnation = { readonly node: NodeProcess; readonly lastCounters: CounterSums };

export class CrashNodes {
  kills = 0;
  starts = 0;
  unexpectedExits = 0;
  /** How often two nodes, and all nodes, were killed at once. */
  readonly simultaneousKills = { two: 0, all: 0 };
  private readonly incarnations = new Map<string, Incarnation>();
  private readonly exitedCounters: CounterSums = { logTrims: 0, snapshotsSent: 0, snapshotsInstalled: 0, segments: 0 };
  private readonly pendingRestarts = new Set<Promise<void>>();
  private isPolling = true;

  constructor(
    private readonly cluster: TestCluster,
    private readonly random: Random,
    private readonly violations: ViolationLog,
  ) {}

  start(id: string): void {
    if (this.isAbandoned) return;
    const node = this.cluster.startNode(id);
    const lastCounters = { logTrims: 0, snapshotsSent: 0, snapshotsInstalled: 0, segments: 0 };
    const incarnation: Incarnation = { node, lastCounters };
    this.incarnations.set(id, incarnation);
    this.starts++;
    void node.exited.then((code) => {
      for (const name of Object.keys(this.exitedCounters) as (keyof CounterSums)[])
        this.exitedCounters[name] += incarnation.lastCounters[name];
      if (this.incarnations.get(id) === incarnation) this.incarnations.delete(id);
      if (node.child.killed || this.isAbandoned) return;
      this.unexpectedExits++;
      this.violations.add(`${id} ended by itself (exit code ${code}):\n${node.log.join('').slice(-keptLogBytes)}`);
    });
  }

  get runningIds(): readonly string[] {
    return [...this.incarnations].filter(([, { node }]) => !node.child.killed).map(([id]) => id);
  }

  /** Kills up to `maxKills` running nodes at once, and restarts each after its own random delay. */
  killRandomNodes(maxKills: number): void {
    this.kill(this.pickVictims(maxKills, 3), [0, 1000]);
  }

  /** Kills one node and keeps it down until the other nodes have trimmed the log entries that it lacks. */
  async killForLongDowntime(): Promise<void> {
    this.kill(this.pickVictims(1, 1), longDowntimeMs);
    await this.waitUntilRestarted();
  }

  private kill(victims: readonly (readonly [string, Incarnation])[], downtimeMs: readonly [number, number]): void {
    if (victims.length === 2) this.simultaneousKills.two++;
    if (victims.length === this.cluster.nodeIds.length) this.simultaneousKills.all++;
    for (const [, incarnation] of victims) {
      incarnation.node.child.kill('SIGKILL');
      this.kills++;
    }
    for (const [id, incarnation] of victims) {
      const restart = incarnation.node.exited
        .then(() => this.sleepUnlessAbandoned(randomBetween(this.random, ...downtimeMs)))
        .then(() => this.start(id));
      this.pendingRestarts.add(restart);
      void restart.finally(() => this.pendingRestarts.delete(restart));
    }
  }

  private pickVictims(maxKills: number, maxAtOnce: number): readonly [string, Incarnation][] {
    const candidates = [...this.incarnations].filter(([, { node }]) => !node.child.killed);
    const roll = randomBetween(this.random, 1, 100);
    const victimCount = Math.min(maxKills, maxAtOnce, roll <= 70 ? 1 : roll <= 85 ? 2 : 3);
    while (candidates.length > victimCount) candidates.splice(randomBetween(this.random, 0, candidates.length - 1), 1);
    return candidates;
  }

  /** A pause that ends early if the run is abandoned. */
  private async sleepUnlessAbandoned(ms: number): Promise<void> {
    const deadlineMs = performance.now() + ms;
    while (this.isPolling && performance.now() < deadlineMs) await sleep(Math.min(100, deadlineMs - performance.now()));
  }

  async waitUntilRestarted(): Promise<void> {
    while (this.pendingRestarts.size > 0) await Promise.all(this.pendingRestarts);
  }

  /** Polls the nodes' counters until `stopAll`. */
  async poll(client: DirectClient): Promise<void> {
    while (this.isPolling) {
      await Promise.all(
        [...this.incarnations].map(async ([id, incarnation]) => {
          try {
            const { pid, counters, wal } = await client.admin.nodeStatus(id, pollTimeoutMs);
            if (pid !== incarnation.node.child.pid) return;
            for (const name of summedCounters) incarnation.lastCounters[name] = counters[name] ?? 0;
            incarnation.lastCounters.segments = Math.max(incarnation.lastCounters.segments, wal.segments);
          } catch (error) {
            if (!isRingraftError(error)) throw error;
          }
        }),
      );
      await sleep(pollIntervalMs);
    }
  }

  get counterSums(): CounterSums {
    const counterSums = { ...this.exitedCounters };
    for (const { lastCounters } of this.incarnations.values())
      for (const name of summedCounters) counterSums[name] += lastCounters[name];
    return counterSums;
  }

  /** Stops all nodes with SIGTERM, one after another, which frees their data directories. */
  async stopAll(): Promise<void> {
    this.isPolling = false;
    for (const id of [...this.incarnations.keys()]) {
      const code = await this.cluster.signal(id, 'SIGTERM');
      if (code !== 0) this.violations.add(`${id} did not stop cleanly (exit code ${code})`);
    }
  }

  get isAbandoned(): boolean {
    return !this.isPolling;
  }

  /** From now on no node is restarted, and an exit is not a violation. */
  abandon(): void {
    this.isPolling = false;
  }
}
