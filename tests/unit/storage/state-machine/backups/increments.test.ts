/**
 * Goal: an incremental copy of a shard, applied on top of its base, equals a full copy, whatever happened in between.
 * Method: random commands for one state machine: TTLs, versions, leases, transactions decided on other shards, bucket
 * creation and removal, restarts, snapshots, and trimming of removal records. Each copy is taken both in full and
 * incrementally, and the two are compared.
 */
import test from '#ava';
import {
  newestFeatureLevel,
  type Random,
  randomBetween,
  replicaId,
  seededRandom,
} from '../../../../../src/base/index.js';
import {
  Branch,
  type CheckpointPart,
  CommandKind,
  type DecidedAttempt,
  encodeBarrier,
  encodeTransactionStep,
  OperationKind,
  StepKind,
  type TransactionStep,
} from '../../../../../src/protocol/wire/index.js';
import { defaultRemovalLimits } from '../../../../../src/storage/state-machine/changes/removal-tally.js';
import { encodeRemovalsFrom, removalKey } from '../../../../../src/storage/state-machine/changes/removals.js';
import { writeBatch } from '../../../../../src/storage/state-machine/records/ranges.js';
import type { BackupLine } from '../../../../../src/tools/backup/data-files/line-format.js';
import {
  type BackupContents,
  fullBackupOf,
  restoredLines,
  textOfLines,
} from '../../../../support/backup/restored-lines.js';
import { sampled } from '../../../../support/sampled.js';
import { type CommandSpec, StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';

const slotMs = 60_000;
const hourMs = 3_600_000;
const options = { sessions: { maxSessions: 10, maxOutcomes: 10, idleMs: slotMs } };
const plain = 1;
/** Keeps three versions for half an hour. */
const versioned = 2;
const keeping = { maxVersions: 3, versionsTtlMs: hourMs / 2 };
const keys = Array.from({ length: 8 }, (_, at) => `{a}${at}`);

type Taken = { readonly cut: string; readonly buckets: ReadonlySet<number>; readonly chain: readonly BackupContents[] };

class Run {
  private readonly random: Random;
  private readonly removals = { ...defaultRemovalLimits };
  private timeMs = 1000;
  private fixture!: StoreFixture;
  private buckets = [plain, versioned, 3];
  private readonly attempts = new Map<string, { readonly bucket: number; readonly key: string; isDecided: boolean }>();
  private number = 0;
  private taken: readonly Taken[] = [];
  /** The number of copies that were served incrementally. */
  increments = 0;

  constructor(
    seed: number,
    private readonly mistake?: 'base-older-than-deletions',
  ) {
    this.random = seededRandom(seed);
  }

  private readonly between = (min: number, max: number): number => randomBetween(this.random, min, max);
  private readonly pick = <T>(list: readonly T[]): T => list[this.between(0, list.length - 1)] as T;

  async play(steps: number): Promise<void> {
    this.fixture = await this.start();
    await this.apply(this.write());
    try {
      for (let step = 0; step < steps; step++) {
        this.timeMs += this.between(0, 5) === 0 ? this.between(0, hourMs / 3) : this.between(0, 10);
        await this.happen();
      }
    } finally {
      await this.fixture.store.close();
    }
  }

  private async start(): Promise<StoreFixture> {
    const fixture = await StoreFixture.start({ ...options, removals: this.removals });
    fixture.store.checkpoints.localReplicaId = () => replicaId(1);
    return fixture;
  }

  private async happen(): Promise<void> {
    const what = this.between(1, 100);
    if (what <= 60) await this.apply(...Array.from({ length: this.between(1, 3) }, () => this.write()));
    else if (what <= 68) await this.expire();
    else if (what <= 80) await this.transact();
    else if (what <= 83) await this.replaceBucket();
    else if (what <= 85) {
      await this.fixture.sync();
      await this.fixture.restart();
      this.fixture.store.checkpoints.localReplicaId = () => replicaId(1);
    } else if (what <= 87) await this.renew();
    else if (what <= 88) await this.overflow();
    else await this.copy();
  }

  /** Drops removal records that backups still need, as happens when there are too many. */
  private async overflow(): Promise<void> {
    const { engine } = this.fixture;
    Object.assign(this.removals, { maxRecords: 0 });
    await this.fixture.trimRemovals();
    Object.assign(this.removals, defaultRemovalLimits);
    await this.fixture.sync();
    if (this.mistake === undefined) return;
    // The shard still claims to have all removal records.
    const batch = engine.batch();
    batch.put(removalKey(testShard, 0), encodeRemovalsFrom(0));
    await writeBatch(batch, true);
  }

  private async apply(...commands: readonly CommandSpec[]): Promise<void> {
    await this.fixture.apply({ timeMs: this.timeMs, featureLevel: newestFeatureLevel, commands });
  }

  private write(): CommandSpec {
    const bucketId = this.pick(this.buckets);
    const of = { bucketId, key: this.pick(keys), ...(bucketId === versioned ? keeping : {}) };
    const value = `v${++this.number}`;
    const lease: readonly [string, number] = ['{a}lease', 0];
    const kinds: readonly CommandSpec[] = [
      { ...of, value },
      { ...of, value },
      { ...of, value, expiresAtMs: this.timeMs + this.between(1, 100) },
      { ...of, value: '', kind: CommandKind.Touch, expiresAtMs: this.timeMs + this.between(1, hourMs) },
      of,
      of,
      { ...of, kind: CommandKind.Purge },
      { ...of, kind: CommandKind.Append, value, maxValueBytes: 1000 },
      { bucketId, key: '{a}lease', kind: CommandKind.GrantLease, expiresAtMs: this.timeMs + hourMs },
      { ...of, value, lease },
      { ...of, value, lease },
      { bucketId, key: '{a}lease', kind: CommandKind.EndLease },
    ];
    return this.pick(kinds);
  }

  /** Expires what a leader would: keys and versions past their TTL, and keys whose lease has expired. */
  private async expire(): Promise<void> {
    const { store } = this.fixture;
    await this.fixture.sync();
    for (const { bucketId, key, expiresAtMs } of await store.expiryHints.dueHints(this.timeMs, undefined, 100)) {
      const of = { bucketId, key: key.toString('latin1'), ...(bucketId === versioned ? keeping : {}) };
      await this.apply({ ...of, kind: CommandKind.Reclaim, expiresAtMs });
    }
    const over = [...store.leasesOf(testShard)].filter(({ isEnded }) => isEnded);
    for (const { bucketId, key, revision } of over.flatMap((lease) => [...lease.keys])) {
      await this.apply({ bucketId, key: key.toString('latin1'), kind: CommandKind.ExpireLeased, revision });
    }
  }

  private async step(key: string, step: Partial<TransactionStep>): Promise<void> {
    const client = `${++this.number}`.padStart(8, '-');
    const spec = { kind: CommandKind.Transaction, key, value: encodeTransactionStep(step).toString('latin1') };
    const commands = [{ ...spec, sequence: 1, maxOldValueBytes: 1000 }];
    await this.fixture.apply({
      timeMs: this.timeMs,
      featureLevel: newestFeatureLevel,
      client,
      ackedBelow: 0,
      commands,
    });
  }

  /** Runs a transaction that is prepared here, decided on another shard, and then finished. */
  private async transact(): Promise<void> {
    const [id, open] = this.pick([...this.attempts, [undefined, undefined] as const]);
    const name = (bucket: number, key: string) => ({ bucketId: bucket as never, key: Buffer.from(key) });
    if (open !== undefined) {
      if (!open.isDecided && this.between(0, 2) > 0) open.isDecided = true;
      else {
        const branch = open.isDecided ? Branch.Then : Branch.None;
        const about = { attempt: Buffer.from(id), keys: [name(open.bucket, open.key)], branch };
        await this.step(open.key, { kind: StepKind.Finish, ...about });
        this.attempts.delete(id);
      }
      return;
    }
    const bucket = this.pick(this.buckets);
    const key = this.pick(keys);
    if ([...this.attempts.values()].some((one) => one.bucket === bucket && one.key === key)) return;
    const kind = this.pick([OperationKind.Put, OperationKind.Delete]);
    const attempt = `a${++this.number}`.padEnd(8, '-');
    const maxVersions = bucket === versioned ? 3 : 0;
    const operation = { ...name(bucket, key), kind, value: Buffer.from(`t${this.number}`), place: 0, ttlMs: 0 };
    await this.step(key, {
      kind: StepKind.Prepare,
      attempt: Buffer.from(attempt),
      home: name(plain, 'home'),
      thenDo: [{ ...operation, maxValueBytes: 100, maxVersions }],
    });
    this.attempts.set(attempt, { bucket, key, isDecided: false });
  }

  private async replaceBucket(): Promise<void> {
    const [, , third = 3] = this.buckets;
    await this.apply({ bucketId: third, key: '', drop: true });
    this.buckets = [plain, versioned, third + 1];
  }

  /** Transfers the state to another replica, which continues the run. */
  private async renew(): Promise<void> {
    const other = await this.start();
    await this.fixture.sync();
    const { path, metadata } = await this.fixture.stageSnapshot(other.files, 4000);
    await other.store.installSnapshot(testShard, path, metadata);
    other.nextIndex = this.fixture.nextIndex;
    await this.fixture.store.close();
    this.fixture = other;
  }

  private async copy(): Promise<void> {
    const cut = `cut-${++this.number}`;
    const base = this.taken.length === 0 ? undefined : this.pick(this.taken);
    const over = this.between(0, 3) === 0 ? this.taken.slice(0, 2).filter((one) => one !== base) : [];
    const value = encodeBarrier({ cut, replicaId: 1, over: over.map((one) => one.cut) }).toString('latin1');
    await this.apply({ key: '', kind: CommandKind.Barrier, value });
    await this.fixture.sync();
    const { checkpoints } = this.fixture.store;
    const [metadata] = await checkpoints.metadataOf(cut, base?.cut);
    const full = [...(await this.lines(cut, 'keys')), ...(await this.lines(cut, 'settled'))];
    const leased = await this.lines(cut, 'leases');
    const names = [...full, ...leased].filter(({ ttlMs }) => ttlMs === undefined).map(nameOf);
    if (new Set(names).size < names.length) throw new Error(`a key is told of twice: ${names}`);
    let chain: readonly BackupContents[] = [fullBackupOf(full)];
    if (base !== undefined && metadata?.since !== undefined) {
      this.increments++;
      const { since } = metadata;
      const whole = this.buckets.filter((id) => !base.buckets.has(id));
      const lines = [...(await this.lines(cut, 'keys', since, whole)), ...(await this.lines(cut, 'settled', since))];
      chain = [{ lines, gone: await this.lines(cut, 'gone', since), whole }, ...base.chain];
      const found = this.folded(chain);
      const expected = this.folded([fullBackupOf(full)]);
      if (found !== expected) throw new Error(`changes lead to\n${found}\nand it is\n${expected}`);
    }
    checkpoints.release(cut);
    this.taken = [...this.taken.filter((one) => !over.includes(one)), { cut, buckets: new Set(this.buckets), chain }];
  }

  private async lines(
    cut: string,
    part: CheckpointPart,
    since?: number,
    whole: readonly number[] = [],
  ): Promise<BackupLine[]> {
    const decided = [...this.attempts].filter(([, { isDecided }]) => isDecided);
    const branches = decided.map(([id]): DecidedAttempt => [Buffer.from(id).toString('base64'), Branch.Then]);
    const found: BackupLine[] = [];
    for (let after: string | undefined; ;) {
      const request = { part, after, decided: branches, since, whole };
      const piece = await this.fixture.store.checkpoints.read(cut, testShard, request, this.pick([1, 100, 100_000]));
      if (piece === undefined) throw new Error('there is no copy');
      for (const line of piece.lines.toString().split('\n'))
        if (line !== '') found.push(JSON.parse(line) as BackupLine);
      if (piece.next === undefined) return found;
      after = piece.next;
    }
  }

  /** What a restore would write. The chain is ordered newest first. */
  private folded(chain: readonly BackupContents[]): string {
    return textOfLines(restoredLines(chain, this.timeMs).filter(({ bucket }) => this.buckets.includes(bucket)));
  }
}

const nameOf = ({ bucket, key }: BackupLine): string => `${bucket}/${key}`;

test('an incremental copy on top of its base equals a full copy', async (t) => {
  const seeds = sampled(12, 2);
  let increments = 0;
  for (let seed = 1; seed <= seeds; seed++) {
    const run = new Run(seed);
    try {
      await run.play(250);
    } catch (error) {
      t.fail(`seed ${seed}: ${error instanceof Error ? error.stack : error}`);
      return;
    }
    increments += run.increments;
  }
  t.true(increments > (100 * seeds) / 12, `${increments} copies were told as changes`);
});

test('the comparison finds base-older-than-deletions', async (t) => {
  const playAll = async () => {
    for (let seed = 1; seed <= 12; seed++) await new Run(seed, 'base-older-than-deletions').play(250);
  };
  await t.throwsAsync(playAll, { message: /^changes lead to/ });
});
