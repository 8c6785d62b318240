/** The operator of the first cluster: creates, changes and removes buckets, takes backups, restores, and survives disasters. One command at a time. */

import { isRingraftError, messageOf, pause } from '../../../src/base/index.js';
import { createUniqueIndex, runBucketCommand } from '../../../src/client/admin/index.js';
import type { RingraftClient } from '../../../src/client/core/index.js';
import { evictionPolicies, type RequestedBucketSettings } from '../../../src/protocol/wire/index.js';
import { createBackup, findChain, type RestoreOptions, restoreBackup } from '../../../src/tools/backup/index.js';
import { MemoryStorage } from '../../../src/tools/backup-targets/index.js';
import { type ActionKind, isMistake, type MistakeKind } from '../faults.js';
import { paddingBuckets } from '../large-map.js';
import type { Life } from '../life.js';
import { Disaster } from './disaster.js';
import type { Mirroring } from './mirroring.js';
import { type Step, stepOf } from './mistakes.js';
import { clusterName } from './node-services.js';
import { OldMachines } from './old-machines.js';
import { replayInto } from './ordered-load.js';
import { expected } from './program.js';
import { Call } from './reads.js';
import { type Backup, judgeRestored } from './restored.js';
import { mainBuckets, type Run, setBucket } from './run.js';
import { orderTimeoutMs, type Site } from './site.js';

/** The operator interrupts a command that takes longer. */
const hangTimeoutMs = 12_000;
const stepEveryMs = 250;
const bulkKeys = 1500;

type Command = { readonly client: RingraftClient; readonly clock: Life['clock']; readonly signal: AbortSignal };

/** Runs one command of the operator. */
export function command<T>(site: Site, work: (command: Command) => Promise<T>): Promise<T> {
  return site.asAdministrator((client, { clock }) => {
    const control = new AbortController();
    clock.after(hangTimeoutMs, () => control.abort());
    return work({ client, clock, signal: control.signal });
  });
}

export class Operator {
  readonly done = new Map<ActionKind, number>();
  oldMachines: OldMachines | undefined;
  private line = Promise.resolve();
  private waiting = 0;
  private openMistakes = 0;
  private readonly storage = new MemoryStorage(Number.POSITIVE_INFINITY);
  /** The newest backup of each bucket, or undefined if its time is unknown. */
  private backedUp: ReadonlyMap<string, Backup> | undefined;
  private rollBack: (() => boolean) | undefined;

  constructor(
    private readonly run: Run,
    private readonly site: Site,
    private readonly mirroring: Mirroring | undefined,
  ) {}

  get isIdle(): boolean {
    return this.waiting === 0;
  }

  get isMakingMistakes(): boolean {
    return this.openMistakes > 0;
  }

  private append(work: () => Promise<void>): void {
    this.line = this.line.then(work).catch((error: unknown) => this.run.world.fail(error));
  }

  private enqueue(work: () => Promise<unknown>): void {
    this.waiting++;
    this.append(() => work().then(() => void this.waiting--));
  }

  /** Other commands run between the steps. */
  private repeat(step: Step): void {
    const attempt = async (): Promise<void> => {
      if (await step()) this.openMistakes--;
      else this.run.world.at(stepEveryMs, () => this.append(attempt));
    };
    this.openMistakes++;
    this.append(attempt);
  }

  /** `strength` chooses the bucket. */
  act(kind: ActionKind, strength: number): void {
    const { site, run } = this;
    if (isMistake(kind)) {
      this.repeat(stepOf(kind, run, site));
      return;
    }
    const bucket = mainBuckets[strength < 0.75 ? 0 : 1];
    this.enqueue(async () => {
      if (!run.isLoaded) return;
      site.trace('admin', kind, { bucket });
      try {
        if (await this.carryOut(kind, bucket)) this.done.set(kind, (this.done.get(kind) ?? 0) + 1);
        site.trace('admin', `end of ${kind}`);
      } catch (error) {
        site.trace('admin', `${kind} failed`, { error: messageOf(error) });
        // A backup fails if the only replica is damaged, or after three attempts.
        const mayBeDamaged = kind === 'backup' && site.injections.some(({ injected }) => injected.has('damaged-value'));
        if (isRingraftError(error, 'CORRUPT') && !mayBeDamaged) throw error;
        expected(error);
      }
    });
  }

  /** Returns false if there was nothing to do. */
  private async carryOut(kind: Exclude<ActionKind, MistakeKind>, bucket: string): Promise<boolean> {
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
        return this.restore(kind, bucket, { as: `${bucket}-copy` });
      case 'restore-replace':
        return this.restore(kind, bucket, site.world.chance(0.3) ? { bucket: undefined } : {});
      case 'restore-keys':
        return this.restoreKeys(bucket);
      case 'new-cluster':
        return this.newCluster();
      case 'take-images':
        this.rollBack = site.lineageSinceMs < site.world.nowMs ? site.takeImages() : undefined;
        return this.rollBack !== undefined;
      case 'roll-back':
        if (this.rollBack?.() !== true) return false;
        this.run.effects.noteForAll('rollback');
        return true;
      case 'recover':
        // Clients never go back to an earlier generation.
        this.rollBack = undefined;
        return new Disaster(this.run, site).strike();
      case 'break-lock':
        return this.breakLock(bucket);
      default:
        return this.mirroring?.[kind]() ?? false;
    }
  }

  private drawNewSettings(name: string): RequestedBucketSettings {
    const { run, site } = this;
    const isOrdered =
      run.has('mirror') && name === 'a'
        ? run.isMirrorOrdered
        : run.has('ordered') && site.lineageSinceMs <= run.world.nowMs && run.world.chance(0.8);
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
      while (site.eras.of(name) === undefined) {
        await command(site, (parts) => this.create(parts, name)).catch(expected);
        await run.world.sleep(50);
      }
    }
    if (run.hasLargeMap) await this.padMap();
  }

  private async padMap(): Promise<void> {
    const { site, run } = this;
    for (;;) {
      const missing = paddingBuckets(site.network.maxPayloadBytes).filter(
        ({ name }) => site.eras.of(name) === undefined,
      );
      if (missing.length === 0) return;
      await command(site, ({ client }) =>
        Promise.all(missing.map((order) => runBucketCommand(client, order, orderTimeoutMs).catch(expected))),
      ).catch(expected);
      await run.world.sleep(50);
    }
  }

  private async create(parts: Command, name: string): Promise<void> {
    const { run } = this;
    const wish: RequestedBucketSettings =
      name === setBucket ? { mode: 'leaderless', merge: 'set' } : this.drawNewSettings(name);
    await runBucketCommand(parts.client, { op: 'createBucket', name, ...wish }, orderTimeoutMs);
    if (name === setBucket) return;
    if (wish.ordered === true && run.hasReplays) await replayInto(run, this.site, parts.client, name);
    if (run.has('index')) await this.createIndex(parts, name, 'group');
    if (run.has('unique')) await this.createIndex(parts, name, 'email');
    if (!run.has('bulk') || name !== 'a') return;
    const pairs = Array.from({ length: bulkKeys }, (_, at) => [`bulk-${at}`, `bulk ${at} ${run.world.nowMs}`] as const);
    const outcomes = await parts.client.putMany(name, pairs);
    if (outcomes.some(({ ok }) => ok)) run.effects.note('bulk', name);
  }

  private createIndex({ client, ...waiter }: Command, name: string, index: string): Promise<unknown> {
    const order = { name, index, on: `$.${index}` };
    if (index === 'email') return createUniqueIndex(client, order, { ...waiter, timeoutMs: orderTimeoutMs });
    return runBucketCommand(client, { op: 'createIndex', ...order }, orderTimeoutMs);
  }

  private async configure(name: string): Promise<boolean> {
    const wish = this.drawSettings(this.site.eras.of(name)?.bucket.ordered === true);
    const before = JSON.stringify(this.site.eras.of(name)?.bucket);
    await command(this.site, ({ client }) =>
      runBucketCommand(client, { op: 'configureBucket', name, ...wish }, orderTimeoutMs),
    );
    if (JSON.stringify(this.site.eras.of(name)?.bucket) !== before) this.run.effects.note('configure', name);
    return true;
  }

  private async changeIndex(name: string): Promise<boolean> {
    const { run, site } = this;
    const index = run.has('unique') && (!run.has('index') || run.world.chance(0.5)) ? 'email' : 'group';
    await command(site, async (parts) => {
      const isThere = site.eras.of(name)?.bucket.indexes?.some((one) => one.name === index) === true;
      if (isThere) await runBucketCommand(parts.client, { op: 'dropIndex', name, index }, orderTimeoutMs);
      await pause(parts.clock, run.world.pick([0, 300]));
      await this.createIndex(parts, name, index);
    });
    return true;
  }

  private async recreate(name: string): Promise<boolean> {
    try {
      await command(this.site, ({ client }) => runBucketCommand(client, { op: 'removeBucket', name }, orderTimeoutMs));
    } finally {
      await this.createMissing();
    }
    this.run.effects.note('recreate', name);
    return true;
  }

  private async backUp(): Promise<boolean> {
    const { site, storage: store } = this;
    const calls = new Map(mainBuckets.map((name) => [name, new Call(site, name, 'a backup')]));
    // The next backup may finish a failed one, at that one's older point in time.
    const isUnfinished = (await store.list('')).length > 0 && this.backedUp === undefined;
    this.backedUp = undefined;
    const options = { store, cluster: clusterName, random: site.world.fork(), onProgress: () => {} };
    await command(site, (parts) => createBackup({ ...parts, ...options }));
    const backups = new Map<string, Backup>();
    for (const [name, { era, fromMs, revision }] of isUnfinished ? [] : calls)
      if (era !== undefined) backups.set(name, { site, truth: era.truth, fromMs, revision, untilMs: site.world.nowMs });
    this.backedUp = backups;
    return true;
  }

  private async restoreWith(options: Partial<RestoreOptions>): Promise<readonly string[]> {
    const { site } = this;
    const chain = await findChain(this.storage, undefined);
    const all = { bucket: undefined, as: undefined, prefix: undefined, replaces: true, ...options };
    const random = site.world.fork();
    const restored = await command(site, (parts) => restoreBackup({ ...parts, random, onFile: () => {} }, chain, all));
    for (const { bucket: name } of all.prefix === undefined ? restored : []) {
      const backup = this.backedUp?.get(all.bucket ?? name);
      const era = site.eras.of(name);
      if (backup !== undefined && era !== undefined) judgeRestored(this.run, backup, era);
    }
    return restored.map(({ bucket }) => bucket);
  }

  private async restore(
    kind: 'restore-as' | 'restore-replace',
    bucket: string,
    options: Partial<RestoreOptions>,
  ): Promise<boolean> {
    for (const name of await this.restoreWith({ bucket, ...options })) this.run.effects.note(kind, name);
    return true;
  }

  /**
   * Restores into a separate copy, because these are new writes of old values, which the write checker would count
   * twice.
   */
  private async restoreKeys(bucket: string): Promise<boolean> {
    const { site, run } = this;
    const as = `${bucket}-keys`;
    if (site.eras.of(as) === undefined) {
      const order = { op: 'createBucket', name: as, ...this.drawNewSettings(as) } as const;
      await command(site, ({ client }) => runBucketCommand(client, order, orderTimeoutMs));
    }
    await this.restoreWith({ bucket, as, prefix: Buffer.from(run.world.pick(['{', 'k'])) });
    run.effects.note('restore-keys', bucket);
    return true;
  }

  private async newCluster(): Promise<boolean> {
    const { site, run } = this;
    if (site.lineageSinceMs > run.world.nowMs) return false;
    if (run.has('old-machines')) {
      const oldMachines = new OldMachines(run, site);
      this.oldMachines = oldMachines;
      await oldMachines.replaceCluster();
      this.repeat(() => oldMachines.step());
    } else site.replaceCluster();
    run.effects.noteForAll('new-cluster');
    const hasBackup = this.done.has('backup') && run.world.chance(0.7);
    for (let tries = 0; hasBackup && tries < 30; tries++) {
      if ((await this.restoreWith({}).catch(expected)) !== undefined) break;
      await run.world.sleep(100);
    }
    await this.createMissing();
    return true;
  }

  /** Deletes the keys of a lock whose holder seems to hang. */
  private breakLock(bucket: string): Promise<boolean> {
    const { site } = this;
    return command(site, async ({ client }) => {
      for await (const { key } of client.scan(bucket, { prefix: Buffer.from('{job}/'), keysOnly: true })) {
        site.deletedKeys.add(key.toString());
        await client.delete(bucket, key);
      }
      return true;
    });
  }
}
