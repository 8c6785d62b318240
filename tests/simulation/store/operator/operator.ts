/** The operator of the first cluster: creates, changes and removes buckets, takes backups, restores, and survives disasters. One command at a time. */

import { isRingraftError, messageOf, pause } from '../../../../src/base/index.js';
import type { RoutedClient } from '../../../../src/client/direct/index.js';
import { evictionPolicies, type RequestedBucketSettings } from '../../../../src/protocol/wire/index.js';
import { createUniqueIndex, runBucketCommand } from '../../../../src/router/admin-tasks/index.js';
import { latestKeyLines } from '../../../../src/tools/backup/data-files/read-lines.js';
import { createBackup, findChain, type RestoreOptions, restoreBackup } from '../../../../src/tools/backup/index.js';
import { recordsIn } from '../../../../src/tools/backup/restore/put-records.js';
import { MemoryStorage } from '../../../../src/tools/backup-targets/index.js';
import type { MistakeKind } from '../../world/faults/faults.js';
import { type ActionKind, isMistake } from '../../world/faults/faults.js';
import { paddingBuckets } from '../../world/faults/large-map.js';
import type { SimProcess } from '../../world/sim-process.js';
import { CheckedCall } from '../checkers/reads.js';
import { type BackupWindow, checkRestored } from '../checkers/restored.js';
import { clusterName } from '../node-services.js';
import { ignoreClientError } from '../program.js';
import type { StoreRun } from '../run.js';
import { mainBuckets, setBucket } from '../run.js';
import type { SimSite } from '../site.js';
import { commandTimeoutMs } from '../site.js';
import { replayInto } from '../workloads/ordered-bucket-load.js';
import { AllowedStops } from './allowed-stops.js';
import { Disaster } from './disaster.js';
import type { Mirroring } from './mirroring.js';
import { OldMachines } from './old-machines.js';
import { startDuplicate, swapDirectories } from './wrong-starts.js';

/** The operator interrupts a command that takes longer. */
const hangTimeoutMs = 12_000;
const stepEveryMs = 250;
const bulkKeyCount = 1500;

type OperatorContext = {
  readonly client: RoutedClient;
  readonly clock: SimProcess['clock'];
  readonly signal: AbortSignal;
};

/** Runs one command of the operator. */
export function runAsOperator<T>(site: SimSite, work: (context: OperatorContext) => Promise<T>): Promise<T> {
  return site.asAdministrator((client, { clock }) => {
    const abortController = new AbortController();
    clock.after(hangTimeoutMs, () => abortController.abort());
    return work({ client, clock, signal: abortController.signal });
  });
}

/** Is repeated until it returns true. */
type MistakeStep = () => Promise<boolean>;

/** A mistake is a series of steps between the other commands, because it must wait for its opportunity. */
function mistakeStepOf(kind: MistakeKind, run: StoreRun, site: SimSite): MistakeStep {
  if (kind === 'swap') return () => swapDirectories(run, site);
  if (kind !== 'allowed-stop') return () => startDuplicate(run, site, kind);
  const stops = new AllowedStops(run, site);
  return () => stops.step();
}

export class Operator {
  readonly completedActions = new Map<ActionKind, number>();
  oldMachines: OldMachines | undefined;
  private commandQueue = Promise.resolve();
  private pendingCommands = 0;
  private openMistakes = 0;
  private readonly storage = new MemoryStorage(Number.POSITIVE_INFINITY);
  /** The newest backup of each bucket, or undefined if its time is unknown. */
  private lastBackups: ReadonlyMap<string, BackupWindow> | undefined;
  private rollBack: (() => boolean) | undefined;

  constructor(
    private readonly run: StoreRun,
    private readonly site: SimSite,
    private readonly mirroring: Mirroring | undefined,
  ) {}

  get isIdle(): boolean {
    return this.pendingCommands === 0;
  }

  get isMakingMistakes(): boolean {
    return this.openMistakes > 0;
  }

  private append(work: () => Promise<void>): void {
    this.commandQueue = this.commandQueue.then(work).catch((error: unknown) => this.run.world.fail(error));
  }

  private enqueue(work: () => Promise<unknown>): void {
    this.pendingCommands++;
    this.append(() => work().then(() => void this.pendingCommands--));
  }

  /** Other commands run between the steps. */
  private repeat(step: MistakeStep): void {
    const attempt = async (): Promise<void> => {
      if (await step()) this.openMistakes--;
      else this.run.world.schedule(stepEveryMs, () => this.append(attempt));
    };
    this.openMistakes++;
    this.append(attempt);
  }

  /** `strength` chooses the bucket. */
  perform(kind: ActionKind, strength: number): void {
    const { site, run } = this;
    if (isMistake(kind)) {
      this.repeat(mistakeStepOf(kind, run, site));
      return;
    }
    const bucket = mainBuckets[strength < 0.75 ? 0 : 1];
    this.enqueue(async () => {
      if (!run.isLoadRunning) return;
      site.trace('admin', kind, { bucket });
      try {
        if (await this.execute(kind, bucket))
          this.completedActions.set(kind, (this.completedActions.get(kind) ?? 0) + 1);
        site.trace('admin', `end of ${kind}`);
      } catch (error) {
        site.trace('admin', `${kind} failed`, { error: messageOf(error) });
        // A backup fails if the only replica is damaged, or after three attempts.
        const mayBeDamaged =
          kind === 'backup' && site.injectors.some(({ injectedCounts }) => injectedCounts.has('damaged-value'));
        if (isRingraftError(error, 'CORRUPT') && !mayBeDamaged) throw error;
        ignoreClientError(error);
      }
    });
  }

  /** Returns false if there was nothing to do. */
  private async execute(kind: Exclude<ActionKind, MistakeKind>, bucket: string): Promise<boolean> {
    const { site } = this;
    switch (kind) {
      case 'configure':
        return this.configure(bucket);
      case 'change-index':
        return this.changeIndex(bucket);
      case 'recreate':
        return this.recreate(
          this.run.has('leaderless') && bucket === 'b' && site.world.chance(0.5) ? setBucket : bucket,
        );
      case 'backup':
        return this.backUp();
      case 'restore-as':
        return this.restore(kind, bucket, { newBucketName: `${bucket}-copy` });
      case 'restore-replace':
        return this.restore(kind, bucket, site.world.chance(0.3) ? { bucket: undefined } : {});
      case 'restore-keys':
        return this.restoreKeys(bucket);
      case 'new-cluster':
        return this.newCluster();
      case 'take-images':
        this.rollBack = site.takeImages();
        return this.rollBack !== undefined;
      case 'roll-back':
        if (this.rollBack?.() !== true) return false;
        this.run.effects.recordClusterWide('rollback');
        return true;
      case 'recover':
        // Clients never go back to an earlier generation.
        this.rollBack = undefined;
        return new Disaster(this.run, site).injectDisaster();
      case 'break-lock':
        return this.breakLock(bucket);
      default:
        return this.mirroring?.[kind]() ?? false;
    }
  }

  private drawNewSettings(name: string): RequestedBucketSettings {
    const { run } = this;
    const isOrdered =
      run.has('mirror') && name === 'a' ? run.isMirrorOrdered : run.has('ordered') && run.world.chance(0.8);
    return { ...this.drawSettings(isOrdered), ...(isOrdered && { ordered: true }) };
  }

  private drawSettings(isOrdered: boolean): RequestedBucketSettings {
    const { run } = this;
    const { world } = run;
    const isOn = (feature: 'ttl' | 'history' | 'quota' | 'eviction'): boolean => run.has(feature) && world.chance(0.8);
    const evicts = !isOrdered && isOn('eviction') && !(run.has('quota') && world.chance(0.5));
    const maxBytes = evicts || isOn('quota') ? world.pick([3000, 6000, run.has('bulk') ? 100_000 : 6000]) : 0;
    return {
      ttlMs: isOn('ttl') ? world.pick([1000, 1500, 3000]) : 0,
      history: isOn('history') ? world.between(2, 5) : 1,
      maxBytes,
      evict: evicts ? world.pick(evictionPolicies) : 'none',
      ...(isOrdered && { markerTtlMs: world.pick([0, 500, 3000]) }),
    };
  }

  /** Creates the missing buckets, and retries until that succeeds. */
  setUp(): void {
    this.enqueue(() => this.createMissing());
  }

  private async createMissing(): Promise<void> {
    const { site, run } = this;
    for (const name of [...mainBuckets, ...(run.has('leaderless') ? [setBucket] : [])]) {
      while (site.eras.currentOf(name) === undefined) {
        await runAsOperator(site, (deps) => this.create(deps, name)).catch(ignoreClientError);
        await run.world.sleep(50);
      }
    }
    if (run.hasLargeMap) await this.padMap();
  }

  private async padMap(): Promise<void> {
    const { site, run } = this;
    for (;;) {
      const missingBuckets = paddingBuckets(site.network.maxPayloadBytes).filter(
        ({ name }) => site.eras.currentOf(name) === undefined,
      );
      if (missingBuckets.length === 0) return;
      await runAsOperator(site, ({ client }) =>
        Promise.all(
          missingBuckets.map((request) => runBucketCommand(client, request, commandTimeoutMs).catch(ignoreClientError)),
        ),
      ).catch(ignoreClientError);
      await run.world.sleep(50);
    }
  }

  private async create(deps: OperatorContext, name: string): Promise<void> {
    const { run } = this;
    const settings: RequestedBucketSettings =
      name === setBucket ? { mode: 'leaderless', merge: 'set' } : this.drawNewSettings(name);
    await runBucketCommand(deps.client, { op: 'createBucket', name, ...settings }, commandTimeoutMs);
    if (name === setBucket) return;
    if (settings.ordered === true && run.hasReplays) await replayInto(run, this.site, deps.client, name);
    if (run.has('index')) await this.createIndex(deps, name, 'group');
    if (run.has('unique')) await this.createIndex(deps, name, 'email');
    if (!run.has('bulk') || name !== 'a') return;
    const pairs = Array.from(
      { length: bulkKeyCount },
      (_, index) => [`bulk-${index}`, `bulk ${index} ${run.world.nowMs}`] as const,
    );
    const outcomes = await deps.client.putMany(name, pairs);
    if (outcomes.some(({ ok }) => ok)) run.effects.record('bulk', name);
  }

  private createIndex({ client, ...waitOptions }: OperatorContext, name: string, index: string): Promise<unknown> {
    const request = { name, index, on: `$.${index}` };
    if (index !== 'email') return runBucketCommand(client, { op: 'createIndex', ...request }, commandTimeoutMs);
    // Several instances of a program declare the index at about the same time.
    const { world } = this.run;
    const declarations = Array.from({ length: world.pick([1, 2, 3]) }, async () => {
      await pause(waitOptions.clock, world.pick([0, 20, 200]));
      return createUniqueIndex(client, request, { ...waitOptions, timeoutMs: commandTimeoutMs });
    });
    return Promise.allSettled(declarations).then(() => Promise.all(declarations));
  }

  private async configure(name: string): Promise<boolean> {
    const settings = this.drawSettings(this.site.eras.currentOf(name)?.bucket.ordered === true);
    const before = JSON.stringify(this.site.eras.currentOf(name)?.bucket);
    await runAsOperator(this.site, ({ client }) =>
      runBucketCommand(client, { op: 'configureBucket', name, ...settings }, commandTimeoutMs),
    );
    if (JSON.stringify(this.site.eras.currentOf(name)?.bucket) !== before) this.run.effects.record('configure', name);
    return true;
  }

  private async changeIndex(name: string): Promise<boolean> {
    const { run, site } = this;
    const index = run.has('unique') && (!run.has('index') || run.world.chance(0.5)) ? 'email' : 'group';
    await runAsOperator(site, async (deps) => {
      const indexExists =
        site.eras.currentOf(name)?.bucket.indexes?.some((candidate) => candidate.name === index) === true;
      if (indexExists) await runBucketCommand(deps.client, { op: 'dropIndex', name, index }, commandTimeoutMs);
      await pause(deps.clock, run.world.pick([0, 300]));
      await this.createIndex(deps, name, index);
    });
    return true;
  }

  private async recreate(name: string): Promise<boolean> {
    try {
      await runAsOperator(this.site, ({ client }) =>
        runBucketCommand(client, { op: 'removeBucket', name }, commandTimeoutMs),
      );
    } finally {
      await this.createMissing();
    }
    this.run.effects.record('recreate', name);
    return true;
  }

  private async backUp(): Promise<boolean> {
    const { site, storage: store } = this;
    const calls = new Map(mainBuckets.map((name) => [name, new CheckedCall(site, name, 'a backup')]));
    // The next backup may finish a failed one, at that one's older point in time.
    const isUnfinished = (await store.list('')).length > 0 && this.lastBackups === undefined;
    this.lastBackups = undefined;
    const options = { store, cluster: clusterName, random: site.world.fork(), onProgress: () => {} };
    await runAsOperator(site, (deps) => createBackup({ ...deps, ...options }));
    const backups = new Map<string, BackupWindow>();
    for (const [name, { era, fromMs, startRevision }] of isUnfinished ? [] : calls)
      if (era !== undefined)
        backups.set(name, { site, oracle: era.oracle, fromMs, revision: startRevision, untilMs: site.world.nowMs });
    this.lastBackups = backups;
    return true;
  }

  private async restoreWith(options: Partial<RestoreOptions>): Promise<readonly string[]> {
    const { site } = this;
    const chain = await findChain(this.storage, undefined);
    const fullOptions = {
      bucket: undefined,
      newBucketName: undefined,
      prefix: undefined,
      shouldReplace: true,
      ...options,
    };
    const random = site.world.fork();
    const restoredBuckets = await runAsOperator(site, (deps) =>
      restoreBackup({ ...deps, random, onFile: () => {} }, chain, fullOptions),
    );
    for (const { bucket: name } of fullOptions.prefix === undefined ? restoredBuckets : []) {
      const backup = this.lastBackups?.get(fullOptions.bucket ?? name);
      const era = site.eras.currentOf(name);
      if (backup !== undefined && era !== undefined) checkRestored(this.run, backup, era);
    }
    return restoredBuckets.map(({ bucket }) => bucket);
  }

  private async restore(
    kind: 'restore-as' | 'restore-replace',
    bucket: string,
    options: Partial<RestoreOptions>,
  ): Promise<boolean> {
    for (const name of await this.restoreWith({ bucket, ...options })) this.run.effects.record(kind, name);
    return true;
  }

  /**
   * Restores into a separate copy, because these are new writes of old values, which the write checker would count
   * twice.
   */
  private async restoreKeys(bucket: string): Promise<boolean> {
    const { site, run } = this;
    const newBucketName = `${bucket}-keys`;
    if (site.eras.currentOf(newBucketName) === undefined) {
      const request = { op: 'createBucket', name: newBucketName, ...this.drawNewSettings(newBucketName) } as const;
      await runAsOperator(site, ({ client }) => runBucketCommand(client, request, commandTimeoutMs));
    }
    const prefix = run.world.pick(['{', 'k']);
    site.prefixRestores.push({ bucket: newBucketName, prefix, lastingKeys: await this.lastingKeysInBackup(bucket) });
    await this.restoreWith({ bucket, newBucketName, prefix: Buffer.from(prefix) });
    run.effects.record('restore-keys', bucket);
    return true;
  }

  private async lastingKeysInBackup(bucket: string): Promise<ReadonlySet<string>> {
    const chain = await findChain(this.storage, undefined);
    const id = chain.newestLayer.manifest.buckets.find(({ name }) => name === bucket)?.id;
    const records = id === undefined ? [] : await Array.fromAsync(recordsIn(latestKeyLines(chain, id, () => {})));
    return new Set(records.flat().flatMap(({ key, expiresAtMs }) => (expiresAtMs === undefined ? key.toString() : [])));
  }

  private async newCluster(): Promise<boolean> {
    const { site, run } = this;
    if (run.has('old-machines')) {
      const oldMachines = new OldMachines(run, site);
      this.oldMachines = oldMachines;
      await oldMachines.replaceCluster();
      this.repeat(() => oldMachines.step());
    } else site.replaceCluster();
    run.effects.recordClusterWide('new-cluster');
    const hasBackup = this.completedActions.has('backup') && run.world.chance(0.7);
    for (let attempt = 0; hasBackup && attempt < 30; attempt++) {
      if ((await this.restoreWith({}).catch(ignoreClientError)) !== undefined) break;
      await run.world.sleep(100);
    }
    await this.createMissing();
    return true;
  }

  /** Deletes the keys of a lock whose holder seems to hang. */
  private breakLock(bucket: string): Promise<boolean> {
    const { site } = this;
    return runAsOperator(site, async ({ client }) => {
      for await (const { key } of client.scan(bucket, { prefix: Buffer.from('{job}/'), keysOnly: true })) {
        site.deletedKeys.add(key.toString());
        await client.delete(bucket, key);
      }
      return true;
    });
  }
}
