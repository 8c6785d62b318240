/**
 * Clients of different builds compete for one lock while nodes are replaced. Each holder reads counters in several
 * shards, and increments them in one transaction. Holders never overlap, fencing tokens rise, and each holder reads
 * what the last one wrote.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Test } from 'tap';
import { messageOf } from '../../src/base/index.js';
import { json } from '../../src/index.js';
import type { TestCluster } from '../support/cluster.js';
import { until } from '../support/until.js';
import { loadBucket } from './doors.js';
import { type BuildPrograms, connectPrograms } from './features/feature.js';
import { lockOptions } from './features/locks.js';
import type { Build } from './releases.js';

const counterKeys = ['guarded/a', 'guarded/b', 'guarded/c'];
const holdMs = 300;
/** Per client. It bounds the load however long the upgrade takes. */
const maxTurns = 2000;
/** Per client. With two turns, each client has taken the lock over from the other. */
const minTurns = 2;

class LockContention {
  readonly violations: string[] = [];
  /** How often the client of each build held the lock. */
  readonly turns: Record<string, number> = {};
  private holder: string | undefined;
  private lastFencing = 0;
  private count = 0;
  private isRunning = true;
  private readonly workers: readonly Promise<void>[];

  constructor(clients: readonly BuildPrograms[]) {
    this.workers = clients.map((client) => this.compete(client));
  }

  async stop(): Promise<void> {
    this.isRunning = false;
    await Promise.all(this.workers);
  }

  private async compete(programs: BuildPrograms): Promise<void> {
    const { name } = programs.build;
    try {
      for (let turn = 1; this.isRunning && turn <= maxTurns; turn++) {
        await this.takeTurn(programs);
        this.turns[name] = turn;
      }
    } catch (error) {
      this.violations.push(`the ${name} client: ${messageOf(error)}`);
    }
  }

  private async takeTurn({ build, store }: BuildPrograms): Promise<void> {
    const bucket = store.bucket(loadBucket, { codec: json<number>() });
    const heldLock = await bucket.lock('contended', lockOptions);
    try {
      if (this.holder !== undefined) throw new Error(`it got the lock while the ${this.holder} client held it`);
      if (heldLock.fencing <= this.lastFencing)
        throw new Error(`fencing number ${heldLock.fencing} after ${this.lastFencing}`);
      this.holder = build.name;
      this.lastFencing = heldLock.fencing;
      const values = (await bucket.getMany(counterKeys)).map((entry) => entry?.value ?? 0);
      if (values.some((value) => value !== this.count)) throw new Error(`it read ${values} after ${this.count} turns`);
      await sleep(holdMs);
      this.count++;
      await counterKeys.reduce((transaction, key) => transaction.put(key, this.count), bucket.transaction()).run();
    } finally {
      this.holder = undefined;
      await heldLock.release();
    }
  }
}

/** Starts the contention, and returns the function that ends and checks it. */
export async function contendForLock(
  t: Test,
  cluster: TestCluster,
  builds: readonly Build[],
): Promise<() => Promise<void>> {
  const contention = new LockContention(await Promise.all(builds.map((build) => connectPrograms(t, cluster, build))));
  t.teardown(() => contention.stop());
  const { turns, violations } = contention;
  return async () => {
    await until(
      'every client has had its turns at the lock',
      () => violations.length > 0 || builds.every(({ name }) => (turns[name] ?? 0) >= minTurns),
    );
    await contention.stop();
    t.comment(`turns at the lock: ${JSON.stringify(turns)}`);
    t.strictSame(violations, [], 'the old and the new client excluded each other');
  };
}
