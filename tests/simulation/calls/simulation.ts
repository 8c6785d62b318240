/**
 * One seeded run of a program whose calls overlap, time out and are aborted, against whole nodes with their services
 * (docs/internals/testing.md, "Overlapping calls").
 */
import { crc32 } from 'node:zlib';
import { isRingraftError, messageOf, newestFeatureLevel } from '../../../src/base/index.js';
import { createUniqueIndex, runBucketCommand } from '../../../src/client/admin/index.js';
import { initHash } from '../../../src/protocol/ring/index.js';
import { Violation } from '../checks.js';
import { drawFaults, type Fault, type FaultKind } from '../faults.js';
import { Life } from '../life.js';
import { logIn } from '../login.js';
import type { RunOptions, RunResult } from '../run.js';
import { usualLimits, usualRaft } from '../scenario.js';
import { Effects } from '../store/features.js';
import { orderTimeoutMs, Site } from '../store/site.js';
import { noTransactions } from '../transaction-load.js';
import { countUuids } from '../uuids.js';
import { World } from '../world.js';
import { ClientBus, ClientTimers } from './client-process.js';
import { Context } from './context.js';
import { KvProgram } from './kv-program.js';
import { leftByLocks, leftByReaders, leftByTransactions, leftInClient } from './leftovers.js';
import { bucketSettings, grantsOf, hasSmallWindows, scenarioOf, smallWindow } from './plan.js';
import { burst, faultsMs, scenarios, slowBytesPerMs } from './scenarios.js';
import { recoveryMs, releaseMs, type Stage } from './stage.js';
import { StoreProgram } from './store-program.js';

export const callFaultKinds: readonly FaultKind[] = [
  'loss',
  'lost-answers',
  'duplication',
  'delay',
  'reorder',
  'partition',
  'one-way',
  'disconnect',
  'kill',
  'leader-crash',
  'slow-disk',
  'pause',
  'transfer',
  'restart',
  'split',
];

const maxRunMs = 300_000;

export async function runCallsSeed(seed: number, options: RunOptions): Promise<RunResult> {
  await initHash();
  return new CallsSimulation(new World(seed), options).result();
}

class CallsSimulation {
  private readonly site: Site;
  private readonly context: Context;
  private readonly bus: ClientBus;
  private readonly timers = new ClientTimers();
  private readonly faults: readonly Fault[];

  constructor(
    private readonly world: World,
    private readonly options: RunOptions,
  ) {
    const raft = { ...usualRaft, heartbeatIntervalMs: 90, quiesceAfterMs: 500 };
    this.site = new Site({
      world,
      trace: this.trace,
      effects: new Effects(),
      name: 'site',
      settings: { raft, limits: usualLimits, segmentBytes: 256 * 1024, cacheBytes: 100_000 },
      firstLevel: newestFeatureLevel,
      maxLosses: 0,
      hasSmallMessages: false,
      shardCounts: [2, 3],
      // A fourth node outlives the replicas of a shard.
      founderCounts: scenarioOf(world.seed) === 'outage' ? [4] : [3, 3, 3, 4],
      services: hasSmallWindows(world.seed)
        ? { admission: { limits: { maxRequests: smallWindow, maxBytes: 2 ** 26 } } }
        : {},
    });
    this.context = new Context(this.site);
    this.bus = new ClientBus(this.site.network, new Life('program', world, { rate: 1, wallOffsetMs: 0 }));
    const kinds = scenarioOf(world.seed) === 'faults' ? (options.kinds ?? callFaultKinds) : [];
    const plan = { untilMs: faultsMs - 500, most: 8, nodes: this.site.cluster.founders.length, kinds };
    const drawn = drawFaults(world, { ...plan, isDense: options.isDense === true });
    this.faults = options.faults ?? drawn;
    world.vary(options.variant);
  }

  private readonly trace = (node: string, what: string, fields: Readonly<Record<string, unknown>> = {}): void => {
    this.world.note(crc32(node + what));
    this.options.onTrace?.(
      `${this.world.nowMs.toFixed(2).padStart(9)} ${node.padEnd(5)} ${what} ${JSON.stringify(fields)}`,
    );
  };

  private async createBuckets(): Promise<void> {
    const { site, context } = this;
    await context.until('liveness', recoveryMs, () => site.cluster.whatIsLeft());
    await site.asAdministrator(async (client, { clock }) => {
      for (const name of new Set([...context.buckets, 'leaderless'] as const)) {
        await runBucketCommand(client, { op: 'createBucket', name, ...bucketSettings[name] }, orderTimeoutMs);
        if (name === 'unique')
          await createUniqueIndex(
            client,
            { name, index: 'email', on: '$.email' },
            { clock, signal: new AbortController().signal, timeoutMs: orderTimeoutMs },
          );
      }
    });
    await context.until('liveness', recoveryMs, () => site.cluster.whatIsLeft());
  }

  private async connect(): Promise<Stage> {
    const { context, bus, site, faults } = this;
    site.clients.push(bus.name);
    if (scenarioOf(this.world.seed) === 'slow-link') bus.bytesPerMs = slowBytesPerMs;
    bus.onPublish = (subject, payload) => {
      this.trace('send', subject, { bytes: payload.length });
      context.ledger.onPublish(payload);
    };
    const grants = grantsOf(context.client);
    if (grants !== undefined) logIn(bus, bus.life.clock, grants);
    const sdk = context.client === 'kv' ? undefined : await StoreProgram.open(context, bus);
    const program = sdk ?? (await KvProgram.open(context, bus));
    return { context, bus, sdk, faults, call: (targets) => program.call(targets), run: (call) => program.run(call) };
  }

  /** Checks that the ended calls hold nothing, and then closes the store in the middle of new ones. */
  private async close(stage: Stage, sdk: StoreProgram): Promise<void> {
    const { context, world, bus } = this;
    const { isHealthy } = context;
    await sdk.finishWatches();
    await context.untilIdle(releaseMs);
    await context.until(
      'leftover',
      isHealthy ? releaseMs : recoveryMs,
      () => leftInClient(context, sdk.store) ?? leftByLocks(context),
    );
    if (isHealthy) await context.until('leftover', releaseMs, () => leftByReaders(context));
    sdk.replicaOf('sharded');
    const lock = () =>
      sdk
        .bucket('sharded')
        .lock('web.kept', { ttl: '1h' })
        .catch((error: unknown) => context.excuse('a lock', error));
    const held = await lock();
    const lockKeys = (): readonly string[] =>
      context.ledger.truthOf('sharded').liveKeys.filter((key) => key.startsWith('{web.kept}'));
    const heldKeys = lockKeys();
    context.spawn('a waiter', lock());
    await world.sleep(world.pick([0, 5, 30]));
    for (let bursts = 0; bursts < 3; bursts++) {
      burst(stage);
      if (world.chance(0.7)) await world.sleep(4 * world.fraction());
    }
    context.isClosed = true;
    this.trace('call', 'close');
    const closed = sdk.store.close();
    const late = await sdk
      .bucket('sharded')
      .put('web.late', 'v')
      .catch((error: unknown) => error);
    if (!isRingraftError(late, 'CLOSED') || late.happened !== 'no')
      throw new Violation('sent late', 'a put that was called after close was sent');
    await closed;
    if (held?.signal.aborted === false) throw new Violation('leftover', 'a lock counts as held after close');
    await context.until('leftover', 20, () => {
      const [subject] = bus.subscriptions.values();
      return (
        this.timers.leftover ?? leftInClient(context, sdk.store) ?? (subject && `the client subscribes to ${subject}`)
      );
    });
    await context.untilIdle(releaseMs);
    await context.until('leftover', releaseMs, () => {
      const key = lockKeys().find((one) => !heldKeys.includes(one));
      return isHealthy ? (leftByReaders(context) ?? (key && `a waiter has left the key ${key}`)) : undefined;
    });
  }

  private async run(): Promise<void> {
    const { context, site, world } = this;
    await this.createBuckets();
    const stage = await this.connect();
    await scenarios[scenarioOf(world.seed)](stage);
    await context.until('liveness', recoveryMs, () => {
      // Some nodes were stopping when the faults ended.
      for (const node of site.cluster.nodes) node.start();
      return site.cluster.whatIsLeft();
    });
    await context.untilIdle(recoveryMs);
    if (stage.sdk !== undefined) await this.close(stage, stage.sdk);
    // Abandoned writes get time to take effect.
    await world.sleep(1000);
    await context.until('leftover', recoveryMs, () => leftByTransactions(context));
    await context.until('leftover', 0, () => this.timers.leftover);
    context.ledger.judge();
  }

  private async failure(): Promise<RunResult['failure']> {
    const { world } = this;
    const undos = [countUuids(), this.timers.install(world, this.bus.life)];
    let isOver = false;
    try {
      this.run().then(
        () => {
          isOver = true;
        },
        (error: unknown) => world.fail(error),
      );
      await world.runUntil(maxRunMs, () => isOver);
      if (!isOver) throw new Violation('hang', 'the program does not end');
      return undefined;
    } catch (error) {
      this.options.onTrace?.(`FAILED ${error instanceof Error ? error.stack : String(error)}`);
      const check = error instanceof Violation ? error.check : error instanceof Error ? error.name : 'error';
      return { check, message: `${this.context.client} client, ${scenarioOf(world.seed)}: ${messageOf(error)}` };
    } finally {
      // The program's pending promises must not reach the real clock.
      await new Promise(setImmediate);
      for (const undo of undos) undo();
    }
  }

  async result(): Promise<RunResult> {
    const { world, site, context, faults } = this;
    const failure = await this.failure();
    const { checks, truth } = site.cluster;
    const scenario = scenarioOf(world.seed);
    const injected = Object.fromEntries(site.injections.flatMap((one) => [...one.injected]));
    return {
      seed: world.seed,
      failure,
      faults,
      injected: scenario === 'faults' || scenario === 'healthy' ? injected : { [scenario]: 1 },
      operations: { ...context.ledger.counts, proven: 0, aged: 0 },
      checked: site.judged,
      elections: checks.elections,
      configurations: checks.configurations,
      splits: checks.splits,
      mapChanges: truth.changes.length,
      snapshots: 0,
      entriesReadBack: 0,
      repairs: 0,
      valueFiles: 0,
      indexChecks: 0,
      leaderless: { writes: 0, reads: 0 },
      watches: { answers: 0, events: 0, caughtUp: 0, resets: 0 },
      transactions: noTransactions,
      history: [],
      events: world.events,
      virtualMs: Math.round(world.nowMs),
      digest: world.digest,
    };
  }
}
