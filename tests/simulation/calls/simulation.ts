/**
 * The simulation of a program whose calls overlap, time out and are aborted, against whole nodes with their services
 * (docs/internals/testing.md, "Overlapping calls").
 */
import { isRingraftError, lowestServedLevel, newestFeatureLevel } from '../../../src/base/index.js';
import { createUniqueIndex, runBucketCommand } from '../../../src/router/admin-tasks/index.js';
import { Violation } from '../checkers/raft-checks.js';
import { countClusterWork, type SimContext, type Simulation } from '../driver.js';
import type { SimRunCounts } from '../run.js';
import { defaultHostLimits, defaultRaftSettings } from '../scenarios/scenario.js';
import { FeatureEffects } from '../store/features.js';
import { commandTimeoutMs, SimSite } from '../store/site.js';
import { WorkloadSet } from '../workloads/workload.js';
import { drawFaults, type FaultKind, type SimFault } from '../world/faults/faults.js';
import { logIn } from '../world/login.js';
import { useFixedProcessIdentity } from '../world/process-identity.js';
import { SimProcess } from '../world/sim-process.js';
import { useSequentialUuids } from '../world/uuids.js';
import type { SimTrace, SimWorld } from '../world/world.js';
import { ClientBus, ClientTimers } from './client-process.js';
import { CallsContext } from './context.js';
import { KvProgram } from './kv-program.js';
import { findClientLeak, findLockLeak, findReaderLeak, findTransactionLeak } from './leftovers.js';
import { bucketSettings, grantsOf, hasSmallWindows, scenarioKindOf, smallWindowRequests } from './plan.js';
import { faultPhaseMs, scenarios, sendBurst, slowBytesPerMs } from './scenarios.js';
import { type CallsStage, maxRecoveryMs, maxReleaseMs } from './stage.js';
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

export class CallsSimulation implements Simulation {
  readonly faults: readonly SimFault[];
  /** The program starts, checks and ends its own calls. */
  readonly workloads = new WorkloadSet([]);
  private readonly world: SimWorld;
  private readonly trace: SimTrace;
  private readonly site: SimSite;
  private readonly context: CallsContext;
  private readonly bus: ClientBus;
  private readonly timers = new ClientTimers();

  constructor({ world, options, trace }: SimContext) {
    this.world = world;
    this.trace = trace;
    const raft = { ...defaultRaftSettings, heartbeatIntervalMs: 90, quiesceAfterMs: 500 };
    this.site = new SimSite({
      world,
      trace,
      effects: new FeatureEffects(),
      name: 'site',
      settings: { raft, limits: defaultHostLimits, segmentBytes: 256 * 1024, cacheBytes: 100_000 },
      firstLevel: world.seed % 5 === 0 ? lowestServedLevel : newestFeatureLevel,
      maxLosses: 0,
      hasSmallMessages: false,
      shardCounts: [2, 3],
      // A fourth node outlives the replicas of a shard.
      founderCounts: scenarioKindOf(world.seed) === 'outage' ? [4] : [3, 3, 3, 4],
      services: hasSmallWindows(world.seed)
        ? { admission: { limits: { maxRequests: smallWindowRequests, maxBytes: 2 ** 26 } } }
        : {},
    });
    this.context = new CallsContext(this.site);
    this.bus = new ClientBus(this.site.network, new SimProcess('program', world, { rate: 1, wallOffsetMs: 0 }));
    const kinds = scenarioKindOf(world.seed) === 'faults' ? (options.kinds ?? callFaultKinds) : [];
    const plan = { untilMs: faultPhaseMs - 500, maxFaults: 8, nodes: this.site.cluster.founders.length, kinds };
    const drawnFaults = drawFaults(world, { ...plan, isDense: options.isDense === true });
    this.faults = options.faults ?? drawnFaults;
    world.applyVariant(options.variant);
  }

  private async createBuckets(): Promise<void> {
    const { site, context } = this;
    await context.until('liveness', maxRecoveryMs, () => site.cluster.unsettledReason());
    await site.asAdministrator(async (client, { clock }) => {
      for (const name of new Set([...context.buckets, 'leaderless'] as const)) {
        await runBucketCommand(client, { op: 'createBucket', name, ...bucketSettings[name] }, commandTimeoutMs);
        if (name === 'unique')
          await createUniqueIndex(
            client,
            { name, index: 'email', on: '$.email' },
            { clock, signal: new AbortController().signal, timeoutMs: commandTimeoutMs },
          );
      }
    });
    await context.until('liveness', maxRecoveryMs, () => site.cluster.unsettledReason());
  }

  private async connect(): Promise<CallsStage> {
    const { context, bus, site, faults } = this;
    site.clients.push(bus.name);
    if (scenarioKindOf(this.world.seed) === 'slow-link') bus.bytesPerMs = slowBytesPerMs;
    bus.onPublish = (subject, payload) => {
      this.trace('send', subject, { bytes: payload.length });
      context.ledger.onPublish(payload);
    };
    const grants = grantsOf(context.clientKind);
    if (grants !== undefined) logIn(bus, bus.process.clock, grants);
    const sdk = context.clientKind === 'kv' ? undefined : await StoreProgram.open(context, bus);
    const program = sdk ?? (await KvProgram.open(context, bus));
    return {
      context,
      bus,
      sdk,
      faults,
      startCalls: (targets) => program.startCalls(targets),
      run: (call) => program.run(call),
    };
  }

  /** Checks that the ended calls hold nothing, and then closes the store in the middle of new ones. */
  private async close(stage: CallsStage, sdk: StoreProgram): Promise<void> {
    const { context, world, bus } = this;
    const { isHealthy } = context;
    await sdk.finishWatches();
    await context.untilIdle(maxReleaseMs);
    await context.until(
      'leftover',
      isHealthy ? maxReleaseMs : maxRecoveryMs,
      () => findClientLeak(context, sdk.store) ?? findLockLeak(context),
    );
    if (isHealthy) await context.until('leftover', maxReleaseMs, () => findReaderLeak(context));
    sdk.replicaOf('sharded');
    const lock = () =>
      sdk
        .bucket('sharded')
        .lock('web.kept', { ttl: '1h' })
        .catch((error: unknown) => context.assertExplained('a lock', error));
    const heldLock = await lock();
    const lockKeys = (): readonly string[] =>
      context.ledger.oracleOf('sharded').liveKeys.filter((key) => key.startsWith('{web.kept}'));
    const heldKeys = lockKeys();
    context.spawn('a waiter', lock());
    await world.sleep(world.pick([0, 5, 30]));
    for (let burstIndex = 0; burstIndex < 3; burstIndex++) {
      sendBurst(stage);
      if (world.chance(0.7)) await world.sleep(4 * world.fraction());
    }
    context.isClosed = true;
    this.trace('call', 'close');
    const closing = sdk.store.close();
    const latePutOutcome = await sdk
      .bucket('sharded')
      .put('web.late', 'v')
      .catch((error: unknown) => error);
    if (!isRingraftError(latePutOutcome, 'CLOSED') || latePutOutcome.happened !== 'no')
      throw new Violation('sent late', 'a put that was called after close was sent');
    await closing;
    if (heldLock?.signal.aborted === false) throw new Violation('leftover', 'a lock counts as held after close');
    await context.until('leftover', 20, () => {
      const [subject] = bus.subscriptions.values();
      return (
        this.timers.leakedTimer ??
        findClientLeak(context, sdk.store) ??
        (subject && `the client subscribes to ${subject}`)
      );
    });
    await context.untilIdle(maxReleaseMs);
    await context.until('leftover', maxReleaseMs, () => {
      const key = lockKeys().find((lockKey) => !heldKeys.includes(lockKey));
      return isHealthy ? (findReaderLeak(context) ?? (key && `a waiter has left the key ${key}`)) : undefined;
    });
  }

  private async runProgram(): Promise<void> {
    const { context, site, world } = this;
    await this.createBuckets();
    const stage = await this.connect();
    await scenarios[scenarioKindOf(world.seed)](stage);
    await context.until('liveness', maxRecoveryMs, () => {
      // Some nodes were stopping when the faults ended.
      for (const node of site.cluster.nodes) node.start();
      return site.cluster.unsettledReason();
    });
    await context.untilIdle(maxRecoveryMs);
    if (stage.sdk !== undefined) await this.close(stage, stage.sdk);
    // Abandoned writes get time to take effect.
    await world.sleep(1000);
    await context.until('leftover', maxRecoveryMs, () => findTransactionLeak(context));
    await context.until('leftover', 0, () => this.timers.leakedTimer);
    context.ledger.check();
  }

  async run(): Promise<void> {
    const { world } = this;
    const undos = [useSequentialUuids(), useFixedProcessIdentity(), this.timers.install(world, this.bus.process)];
    let isDone = false;
    try {
      this.runProgram().then(
        () => {
          isDone = true;
        },
        (error: unknown) => world.fail(error),
      );
      await world.runUntil(maxRunMs, () => isDone);
      if (!isDone) throw new Violation('hang', 'the program does not end');
    } finally {
      // The program's pending promises must not reach the real clock.
      await new Promise(setImmediate);
      for (const undo of undos) undo();
    }
  }

  get failurePrefix(): string {
    return `${this.context.clientKind} client, ${scenarioKindOf(this.world.seed)}: `;
  }

  get counts(): Partial<SimRunCounts> {
    const { world, site, context } = this;
    const { elections, configurations, splits, mapChanges } = countClusterWork([site.cluster]);
    const scenario = scenarioKindOf(world.seed);
    const injected = Object.fromEntries(site.injectors.flatMap((injector) => [...injector.injectedCounts]));
    return {
      injected: scenario === 'faults' || scenario === 'healthy' ? injected : { [scenario]: 1 },
      operations: { ...context.ledger.counts, proven: 0, aged: 0 },
      checked: site.checkedCount,
      elections,
      configurations,
      splits,
      mapChanges,
    };
  }
}
