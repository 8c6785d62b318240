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
import { isRingraftError, pause, type Random, randomBetween } from '../../src/base/index.js';
import type { ChangePage, Watched } from '../../src/client/api/index.js';
import { type Held, type LockParts, lock } from '../../src/client/locks/index.js';
import { Violation } from './checks.js';
import type { Scenario } from './scenario.js';
import { type ScenarioClient, scenarioBucket } from './scenario-client.js';

export const lockTtlMs = 2000;
const name = 'resource';
/** The maximum time between two holders. It allows for three waiters and an election. */
const maxBetweenMs = 15_000;

/** Emulates a watch by listing keys, because the nodes of a scenario serve no watches. */
async function* changesOf(
  { raw, life }: ScenarioClient,
  watched: Watched,
  signal: AbortSignal,
): AsyncGenerator<ChangePage> {
  let before = new Map<string, number>();
  while (!signal.aborted) {
    const now = new Map<string, number>();
    try {
      for await (const { key, revision } of raw.scan(scenarioBucket, { prefix: watched.prefix }))
        now.set(key.toString(), revision);
      const puts = [...now].filter(([key, revision]) => before.get(key) !== revision);
      const gone = [...before].filter(([key]) => !now.has(key));
      const change =
        (op: 'put' | 'expire') =>
        ([key, revision]: readonly [string, number]) => ({
          op,
          key: Buffer.from(key),
          value: undefined,
          revision,
          expiresAtMs: 0,
        });
      const changes = [...puts.map(change('put')), ...gone.map(change('expire'))];
      before = now;
      yield { changes, since: '', isCaughtUp: true, isReset: false };
    } catch (error) {
      if (!isRingraftError(error)) throw error;
    }
    await pause(life.clock, 30);
  }
}

export class LockLoad {
  private readonly random: Random;
  private holders: readonly Held[] = [];
  private lastNumber = 0;
  private lastMs = 0;
  private isStopped = false;
  readonly counts = { held: 0, abandoned: 0 };

  constructor(private readonly scenario: Scenario) {
    this.random = scenario.world.fork();
  }

  async start(clients: number): Promise<void> {
    for (let at = 0; at < clients; at++) {
      const client = this.scenario.newClient(`l${at + 1}`);
      await this.scenario.wait(client.connect());
      void this.contend(client).catch((error: unknown) => this.scenario.world.fail(error));
    }
    this.lastMs = this.scenario.world.nowMs;
  }

  /** Clients start no new attempt. */
  stop(): void {
    this.isStopped = true;
  }

  private async contend(client: ScenarioClient): Promise<void> {
    const { clock } = client.life;
    const parts: LockParts = {
      clock,
      random: this.random,
      keys: client.raw,
      bucket: scenarioBucket,
      changes: (watched, signal) => changesOf(client, watched, signal),
    };
    while (!this.isStopped) {
      const held = await lock(parts, name, { ttlMs: lockTtlMs }).catch((error: unknown) => {
        // The client was partitioned for longer than its place in the queue lasts.
        if (!isRingraftError(error)) throw error;
        return undefined;
      });
      if (held === undefined) continue;
      this.take(held);
      await pause(clock, randomBetween(this.random, 10, 2500));
      if (randomBetween(this.random, 0, 4) === 0) {
        this.counts.abandoned++;
        (Reflect.get(held, 'lease') as { stop(): void }).stop();
        await pause(clock, lockTtlMs);
      } else await held.release().catch(() => {});
    }
  }

  private take(held: Held): void {
    const { nowMs } = this.scenario.world;
    this.holders = this.holders.filter(({ isHeld }) => isHeld);
    const [other] = this.holders;
    if (other !== undefined) throw new Violation('lock', `${held.fencing} got it while ${other.fencing} held it`);
    if (held.fencing <= this.lastNumber) {
      throw new Violation('fencing', `${held.fencing} came after ${this.lastNumber}: what it guards would refuse it`);
    }
    this.holders = [held];
    this.lastNumber = held.fencing;
    this.lastMs = nowMs;
    this.counts.held++;
    held.signal.addEventListener('abort', () => this.judgeLoss(held));
  }

  /** Fails if a node reported the lease as expired although the holder, by its own clock, renewed it in time. */
  private judgeLoss({ signal, fencing }: Held): void {
    const { cause } = signal.reason as Error;
    if (!isRingraftError(cause, 'LEASE_OVER')) return;
    this.scenario.world.fail(new Violation('lease', `that of ${fencing} was renewed in time, and is over`));
  }

  /** Every election restarts the TTL of a crashed holder's lease, so continual faults may block the lock for any time. */
  async untilRecentlyTaken(): Promise<void> {
    const { world } = this.scenario;
    await world.runUntil(this.lastMs + maxBetweenMs + 1, () => world.nowMs - this.lastMs < maxBetweenMs / 3);
  }

  /** Checks that the lock has passed to a new holder recently, even if a holder crashed. */
  judgeProgress(): void {
    const sinceMs = this.scenario.world.nowMs - this.lastMs;
    if (sinceMs > maxBetweenMs) throw new Violation('liveness', `nobody got the lock for ${Math.round(sinceMs)} ms`);
  }
}

const hourMs = 3_600_000;
/** The number of faults in one run. */
export const lockRounds = 12;

/** Runs half a minute with one fault at a time: leaders crash, are partitioned or pause, and clocks jump. */
export async function underFaults(s: Scenario, load: LockLoad, rounds: number): Promise<void> {
  const random = s.world.fork();
  const between = (min: number, max: number): number => randomBetween(random, min, max);
  await load.start(3);
  for (let round = 0; round < rounds; round++) {
    await s.run(between(100, 1500));
    const node = s.leaderOf(s.shard) ?? s.nodes[between(0, s.nodes.length - 1)];
    if (node === undefined) continue;
    const kind = between(0, 3);
    if (kind === 0) node.crash(true);
    else if (kind === 1) s.isolate([node.id]);
    else if (kind === 2) node.life?.pause();
    else node.clockFault.wallOffsetMs += between(-5, 5) * hourMs;
    await s.run(between(200, 3000));
    s.mend();
    node.life?.resume();
    node.start();
    await load.untilRecentlyTaken();
    load.judgeProgress();
  }
  await s.run(5000);
  load.judgeProgress();
  load.stop();
  await s.run(10_000);
}
