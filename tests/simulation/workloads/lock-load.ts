/**
 * Clients that compete for one lock under faults, using the product's lock code. Some holders release it, and some
 * crash.
 *
 * Invariants:
 * 1. No client gets the lock while another may still believe that it holds it.
 * 2. Fencing tokens increase from holder to holder, so a guarded resource rejects a replaced holder.
 * 3. A lease that is renewed in time never expires.
 * 4. An unrenewed lease expires, and the next waiter gets the lock soon.
 */
import { isRingraftError, pause, type Random, randomBetween } from '../../../src/base/index.js';
import type { ChangePage, WatchedKeyRange } from '../../../src/client/api/index.js';
import { type Held, type LockDeps, lock } from '../../../src/client/locks/index.js';
import { Violation } from '../checkers/raft-checks.js';
import type { Scenario } from '../scenarios/scenario.js';
import { type ScenarioClient, scenarioBucket } from '../scenarios/scenario-client.js';

const lockTtlMs = 2000;
const lockName = 'resource';
/** The maximum time between two holders. It allows for three waiters and an election. */
const maxHandoverMs = 15_000;

/** Emulates a watch by listing keys, because the nodes of a scenario serve no watches. */
async function* changesOf(
  { raw, process }: ScenarioClient,
  watched: WatchedKeyRange,
  signal: AbortSignal,
): AsyncGenerator<ChangePage> {
  let previousRevisions = new Map<string, number>();
  while (!signal.aborted) {
    const currentRevisions = new Map<string, number>();
    try {
      for await (const { key, revision } of raw.scan(scenarioBucket, { prefix: watched.prefix }))
        currentRevisions.set(key.toString(), revision);
      const puts = [...currentRevisions].filter(([key, revision]) => previousRevisions.get(key) !== revision);
      const removed = [...previousRevisions].filter(([key]) => !currentRevisions.has(key));
      const change =
        (op: 'put' | 'expire') =>
        ([key, revision]: readonly [string, number]) => ({
          op,
          key: Buffer.from(key),
          value: undefined,
          revision,
          expiresAtMs: 0,
        });
      const changes = [...puts.map(change('put')), ...removed.map(change('expire'))];
      previousRevisions = currentRevisions;
      yield { changes, since: '', isCaughtUp: true, isReset: false };
    } catch (error) {
      if (!isRingraftError(error)) throw error;
    }
    await pause(process.clock, 30);
  }
}

export class LockLoad {
  private readonly random: Random;
  private holders: readonly Held[] = [];
  private lastFencingToken = 0;
  private lastAcquiredMs = 0;
  private isStopped = false;
  readonly counts = { held: 0, abandoned: 0 };

  constructor(private readonly scenario: Scenario) {
    this.random = scenario.world.fork();
  }

  async start(clientCount: number): Promise<void> {
    for (let index = 0; index < clientCount; index++) {
      const client = this.scenario.newClient(`l${index + 1}`);
      await this.scenario.wait(client.connect());
      void this.contend(client).catch((error: unknown) => this.scenario.world.fail(error));
    }
    this.lastAcquiredMs = this.scenario.world.nowMs;
  }

  /** Clients start no new attempt. */
  stop(): void {
    this.isStopped = true;
  }

  private async contend(client: ScenarioClient): Promise<void> {
    const { clock } = client.process;
    const deps: LockDeps = {
      clock,
      random: this.random,
      keyClient: client.raw,
      bucket: scenarioBucket,
      watchChanges: (watched, signal) => changesOf(client, watched, signal),
    };
    while (!this.isStopped) {
      const heldLock = await lock(deps, lockName, { ttlMs: lockTtlMs }).catch((error: unknown) => {
        // The client was partitioned for longer than its place in the queue lasts.
        if (!isRingraftError(error)) throw error;
        return undefined;
      });
      if (heldLock === undefined) continue;
      this.onAcquired(heldLock);
      await pause(clock, randomBetween(this.random, 10, 2500));
      if (randomBetween(this.random, 0, 4) === 0) {
        this.counts.abandoned++;
        heldLock['lease']['stop']();
        await pause(clock, lockTtlMs);
      } else await heldLock.release().catch(() => {});
    }
  }

  private onAcquired(heldLock: Held): void {
    const { nowMs } = this.scenario.world;
    this.holders = this.holders.filter(({ isHeld }) => isHeld);
    const [otherHolder] = this.holders;
    if (otherHolder !== undefined)
      throw new Violation('lock', `${heldLock.fencing} got it while ${otherHolder.fencing} held it`);
    if (heldLock.fencing <= this.lastFencingToken) {
      throw new Violation(
        'fencing',
        `${heldLock.fencing} came after ${this.lastFencingToken}: what it guards would refuse it`,
      );
    }
    this.holders = [heldLock];
    this.lastFencingToken = heldLock.fencing;
    this.lastAcquiredMs = nowMs;
    this.counts.held++;
    heldLock.signal.addEventListener('abort', () => this.checkLoss(heldLock));
  }

  /** Fails if a node reported the lease as expired although the holder, by its own clock, renewed it in time. */
  private checkLoss({ signal, fencing }: Held): void {
    const { cause } = signal.reason as Error;
    if (!isRingraftError(cause, 'LEASE_OVER')) return;
    this.scenario.world.fail(new Violation('lease', `that of ${fencing} was renewed in time, and is over`));
  }

  /** Every election restarts the TTL of a crashed holder's lease, so continual faults may block the lock for any time. */
  async untilRecentlyAcquired(): Promise<void> {
    const { world } = this.scenario;
    await world.runUntil(
      this.lastAcquiredMs + maxHandoverMs + 1,
      () => world.nowMs - this.lastAcquiredMs < maxHandoverMs / 3,
    );
  }

  /** Checks that the lock has passed to a new holder recently, even if a holder crashed. */
  checkProgress(): void {
    const elapsedMs = this.scenario.world.nowMs - this.lastAcquiredMs;
    if (elapsedMs > maxHandoverMs)
      throw new Violation('liveness', `nobody got the lock for ${Math.round(elapsedMs)} ms`);
  }
}

const hourMs = 3_600_000;
/** The number of faults in one run. */
export const lockRounds = 12;

/** Runs half a minute with one fault at a time: leaders crash, are partitioned or pause, and clocks jump. */
export async function runLockFaults(s: Scenario, load: LockLoad, rounds: number): Promise<void> {
  const random = s.world.fork();
  const between = (min: number, max: number): number => randomBetween(random, min, max);
  await load.start(3);
  for (let round = 0; round < rounds; round++) {
    await s.runFor(between(100, 1500));
    const node = s.leaderOf(s.shard) ?? s.nodes[between(0, s.nodes.length - 1)];
    if (node === undefined) continue;
    const kind = between(0, 3);
    if (kind === 0) node.crash(true);
    else if (kind === 1) s.isolate([node.id]);
    else if (kind === 2) node.process?.pause();
    else node.clockFault.wallOffsetMs += between(-5, 5) * hourMs;
    await s.runFor(between(200, 3000));
    s.healPartitions();
    node.process?.resume();
    node.start();
    await load.untilRecentlyAcquired();
    load.checkProgress();
  }
  await s.runFor(5000);
  load.checkProgress();
  load.stop();
  await s.runFor(10_000);
}
