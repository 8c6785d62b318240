/** The conditions under which a program runs, with the checks that hold only under each of them. */
import { messageOf } from '../../../src/base/index.js';
import { replicaNodesOf } from '../../../src/node/cluster/planning.js';
import { Violation } from '../checks.js';
import { Program } from '../store/program.js';
import { maxHeldMs } from './client-process.js';
import type { Context } from './context.js';
import { episodes } from './episodes.js';
import { putIntent } from './intents.js';
import { hasSmallWindows, type ScenarioKind, smallWindow } from './plan.js';
import { isIn, type Stage, silence, untilNoLeader } from './stage.js';
import { numbered, type StoreProgram } from './store-program.js';

export const faultsMs = 4000;
/** 2 Mbit/s. */
export const slowBytesPerMs = 250;
/** A call that takes longer on a healthy shard is starved. */
const maxServiceMs = 1500;
/** The documented time until `isCurrent` is false, after the leader has stepped down. */
const noticeMs = 3000 + 2000;

/** Makes several calls in one turn, most of them on one key. */
export function burst({ context, call }: Stage): void {
  const { world } = context;
  if (!context.isHealthy && world.chance(0.5)) context.changeKeys();
  const hot = context.target();
  const length = world.pick([1, 2, 4, 6, 8, 16]);
  call(Array.from({ length }, () => (world.chance(0.8) ? hot : context.target())));
}

async function load(stage: Stage, forMs: number, bursts: number): Promise<void> {
  const { world } = stage.context;
  for (const endMs = world.nowMs + forMs; world.nowMs < endMs; ) {
    burst(stage);
    await world.sleep(world.fraction() * world.pick([3, (4 * forMs) / bursts]));
  }
}

/** Another client's transactions lock the hot keys without changing them. */
async function contend({ context }: Stage, forMs: number): Promise<void> {
  const { site, world } = context;
  const endMs = world.nowMs + forMs;
  const rival = await Program.start(site, 'rival', true);
  await rival.repeat(
    () => world.nowMs < endMs,
    forMs / 15,
    async () => {
      const { bucket, key } = context.target();
      await rival.keys.transact(bucket, {
        do: [
          { op: 'get', key },
          { op: 'incr', key: `rival-${world.between(0, 5)}` },
        ],
      });
    },
  );
}

/** Checks that calls on `key` are served, and that a lock in its shard is kept, while `work` runs. */
async function expectService(
  { world }: Context,
  sdk: StoreProgram,
  key: string,
  work: () => Promise<unknown>,
  inTransactions = false,
): Promise<void> {
  const bucket = sdk.bucket('sharded');
  const held = await bucket.lock(key, { ttl: 2000 });
  let isOver = false;
  const probe = async (): Promise<void> => {
    while (!isOver) {
      const limits = { timeout: maxServiceMs };
      const call = inTransactions ? bucket.transaction().incr(key, 1).run(limits) : bucket.incr(key, 1, limits);
      await call.catch((error: unknown) => {
        throw new Violation('starvation', `a call to a healthy shard fails: ${messageOf(error)}`);
      });
      await world.sleep(200);
      if (!held.isHeld) throw new Violation('starvation', `a lock is lost: ${messageOf(held.signal.reason)}`);
    }
  };
  const working = work().finally(() => {
    isOver = true;
  });
  await Promise.all([working, probe()]);
  await held.release();
}

async function expectNotCurrent({ context, sdk }: Stage, buckets: readonly string[]): Promise<void> {
  await context.world.sleep(noticeMs);
  for (let looks = 0; looks < 100; looks++) {
    const current = buckets.find((bucket) => sdk?.replicaOf(bucket).isCurrent);
    if (current !== undefined) throw new Violation('isCurrent', `the replica of ${current} is current without a shard`);
    await context.world.sleep(20);
  }
}

async function healthy(stage: Stage): Promise<void> {
  await Promise.all([load(stage, 1000, 40), contend(stage, 1000)]);
}

async function troubleClient({ context, bus }: Stage): Promise<void> {
  const { world, site } = context;
  await world.sleep(world.between(0, faultsMs - 1000));
  const kind = world.pick(['reconnect', 'reconnect', 'slow link', 'shard down', 'none']);
  site.trace('fault', `of the client: ${kind}`);
  if (kind === 'reconnect') bus.setConnected(false);
  if (kind === 'slow link') bus.bytesPerMs = world.pick([5, slowBytesPerMs]);
  const undo = kind === 'shard down' ? silence(context, world.pick(site.cluster.map.shards)) : undefined;
  await world.sleep(world.pick([5, 200, 1000]));
  undo?.();
  bus.setConnected(true);
  bus.bytesPerMs = Number.POSITIVE_INFINITY;
}

async function faults(stage: Stage): Promise<void> {
  const { context } = stage;
  context.isHealthy = false;
  stage.bus.stragglers = context.world.pick([0, 0.1, 0.25, 0.25]);
  context.site.beginFaults(stage.faults);
  if (context.world.chance(0.5)) context.spawn('the rival', contend(stage, faultsMs));
  await Promise.all([load(stage, faultsMs, 50), troubleClient(stage), troubleClient(stage)]);
  context.site.endFaults();
  stage.bus.stragglers = 0;
  await load(stage, maxHeldMs, 5);
}

async function shardDown(stage: Stage): Promise<void> {
  const { context, sdk } = stage;
  const { world, site } = context;
  const shard = world.pick(site.cluster.map.shards);
  await sdk?.replicaOf('sharded').ready;
  context.isHealthy = false;
  const undo = silence(context, shard);
  if (sdk !== undefined) {
    // A node frees its window only once it knows that the shard is down.
    if (hasSmallWindows(world.seed)) await untilNoLeader(context, shard);
    const maxStuck = hasSmallWindows(world.seed) ? 4 * smallWindow : 400;
    const keys = numbered('web.cold.', 2000);
    const stuck = keys.filter((key) => isIn(shard, key)).slice(0, Math.min(2 * sdk.maxInFlight + 20, maxStuck));
    const flood = (): Promise<unknown> =>
      world.chance(0.3)
        ? sdk.calls.putMany('sharded', stuck.slice(0, sdk.maxInFlight), {})
        : Promise.all(stuck.map((key) => sdk.calls.modify({ bucket: 'sharded', key })));
    const healthyKey = keys.find((key) => !isIn(shard, key)) as string;
    await Promise.all([expectService(context, sdk, healthyKey, flood), expectNotCurrent(stage, ['sharded'])]);
    const transact = (key: string): Promise<void> => {
      const target = { bucket: 'sharded', key };
      return sdk.run({ target, limits: {}, put: putIntent(context, target), otherKeys: [] });
    };
    // A node sheds up to eight windows. A transaction weighs two requests, and so does each of its resends.
    const transacted = hasSmallWindows(world.seed) ? stuck.slice(0, 1.5 * smallWindow) : stuck;
    await expectService(context, sdk, healthyKey, () => Promise.all(transacted.map(transact)), true);
  }
  await load(stage, 1000, 15);
  undo();
  await load(stage, 1000, 10);
}

/** All nodes of one shard are down. */
async function outage(stage: Stage): Promise<void> {
  const { context, sdk } = stage;
  const { world, site } = context;
  const buckets = ['sharded', 'leaderless'];
  for (const bucket of buckets) await sdk?.replicaOf(bucket).ready;
  await load(stage, 100, 8);
  context.isHealthy = false;
  const isFrozen = world.chance(0.5);
  for (const id of replicaNodesOf(world.pick(site.cluster.map.shards))) {
    if (isFrozen) site.cluster.node(id).life?.pause();
    else site.cluster.node(id).crash(false);
  }
  await Promise.all([load(stage, noticeMs + 1500, 20), expectNotCurrent(stage, buckets)]);
  site.endFaults();
  await load(stage, 1500, 20);
}

/** An import that needs longer than the timeout must get through, without being sent twice. */
async function slowLink(stage: Stage): Promise<void> {
  const { context, sdk, bus } = stage;
  if (sdk !== undefined) {
    const importBytes = 1_200_000;
    const valueBytes = context.world.pick([4000, 30_000]);
    const keys = numbered('web.cold.', importBytes / valueBytes);
    const before = bus.publishedBytes;
    await expectService(context, sdk, 'web.probe', () => sdk.calls.putMany('sharded', keys, {}, valueBytes));
    const sent = bus.publishedBytes - before;
    if (sent > 1.5 * importBytes) throw new Violation('resending', `an import of ${importBytes} bytes sent ${sent}`);
  }
  context.isHealthy = false;
  await load(stage, 500, 20);
}

export const scenarios: Readonly<Record<ScenarioKind, (stage: Stage) => Promise<void>>> = {
  healthy,
  faults,
  episodes,
  outage,
  'shard-down': shardDown,
  'slow-link': slowLink,
};
