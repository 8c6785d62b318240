/** A state machine over the in-memory engine, with shorthands for building entries. */
import { bucketId, replicaId, type ShardId, shardId, systemClock } from '../../../src/base/index.js';
import { initHash, ringSize } from '../../../src/protocol/ring/index.js';
import {
  CommandKind,
  ConditionKind,
  encodeCommandBatch,
  encodeLease,
  type LogCommand,
} from '../../../src/protocol/wire/index.js';
import { type Configuration, EntryType, type RaftEntry } from '../../../src/raft/index.js';
import {
  type AppliedEntry,
  type PointReadResult,
  type ScanPageResult,
  type ScanQuery,
  type SnapshotFiles,
  StateMachine,
  type StateMachineOptions,
} from '../../../src/storage/state-machine/index.js';
import { SystemKind } from '../../../src/storage/state-machine/records/keys.js';
import type { ShardState } from '../../../src/storage/state-machine/shards/shard-state.js';
// Not through the folder's index: that would load the native engines into every test that only needs this one.
import { type MemoryEngine, memoryEngine } from './memory-engine.js';

export const bucket = bucketId(1);
const expiryTag = 0x78;
export const testShard: ShardId = shardId(1);
export const wholeRing = { start: 0, end: ringSize };
export const configuration: Configuration = {
  voters: [replicaId(1), replicaId(2)],
  outgoing: [],
  learners: [],
  learnersNext: [],
};
const emptyBuffer = Buffer.alloc(0);
const isSystem = (key: Buffer, kind: SystemKind): boolean => key[0] === 0x73 && key[3] === kind;

export type CommandSpec = {
  /** Defaults to 1. */
  readonly bucketId?: number;
  /** Drops the bucket, whatever the other fields say. */
  readonly drop?: true;
  readonly key: string;
  /** Undefined means a delete. */
  readonly value?: string | undefined;
  readonly absent?: boolean;
  readonly ifRevision?: number | undefined;
  readonly ifValue?: string | undefined;
  readonly expiresAtMs?: number;
  readonly sequence?: number;
  /** Default: a put, or a delete where there is no value. */
  readonly kind?: CommandKind;
  readonly maxValueBytes?: number;
  readonly maxOldValueBytes?: number;
  readonly maxVersions?: number;
  readonly versionsTtlMs?: number;
  /** For a command without a condition: the revision of the lease, or of the write of the key, that it refers to. */
  readonly revision?: number;
  /** Name of a lease, and the revision of its grant. */
  readonly lease?: readonly [name: string, revision: number];
  readonly order?: Pick<LogCommand, 'callSequence' | 'writer' | 'predecessor'>;
};

const kindOf = ({ kind, drop, value }: CommandSpec): CommandKind => {
  if (drop === true) return CommandKind.DropBucket;
  return kind ?? (value === undefined ? CommandKind.Delete : CommandKind.Put);
};

export function command(spec: CommandSpec): LogCommand {
  const { key, value, ifRevision, ifValue, sequence } = spec;
  let condition: ConditionKind = ConditionKind.None;
  if (spec.absent === true) condition = ConditionKind.Absent;
  else if (ifRevision !== undefined) condition = ConditionKind.Revision;
  else if (ifValue !== undefined) condition = ConditionKind.Value;
  return {
    kind: kindOf(spec),
    bucketId: bucketId(spec.bucketId ?? bucket),
    key: Buffer.from(key, 'latin1'),
    value: Buffer.from(value ?? '', 'latin1'),
    condition,
    expectedRevision: ifRevision ?? spec.revision ?? 0,
    expectedValue: Buffer.from(ifValue ?? '', 'latin1'),
    expiresAtMs: spec.expiresAtMs ?? 0,
    session: sequence === undefined ? 0 : 1,
    sequence: sequence ?? 0,
    maxValueBytes: spec.maxValueBytes ?? 0,
    maxOldValueBytes: spec.maxOldValueBytes ?? 0,
    maxVersions: spec.maxVersions ?? 0,
    versionsTtlMs: spec.versionsTtlMs ?? 0,
    ...spec.order,
    ...(spec.lease && {
      lease: encodeLease({ name: Buffer.from(spec.lease[0], 'latin1'), revision: spec.lease[1] }),
    }),
  };
}

export type EntrySpec = {
  readonly timeMs?: number;
  /** Defaults to the first level. */
  readonly featureLevel?: number;
  /** Eight characters. */
  readonly client?: string;
  readonly ackedBelow?: number;
  readonly commands: readonly CommandSpec[];
};

export const entryAt = (
  index: number,
  { timeMs, featureLevel, client, ackedBelow, commands }: EntrySpec,
): RaftEntry => ({
  index,
  term: 1,
  type: EntryType.Normal,
  data: encodeCommandBatch({
    timeStampMs: timeMs ?? 1000,
    featureLevel: featureLevel ?? 0,
    sessions: client === undefined ? [] : [{ clientId: client, ackedBelow: ackedBelow ?? 0 }],
    commands: commands.map(command),
  }),
});

/** Staged snapshots in memory. */
export class MemoryFiles implements SnapshotFiles {
  readonly staged = new Map<string, Buffer>();
  private fileCount = 0;

  async create(id: ShardId) {
    const path = `shard-${id}-${++this.fileCount}`;
    const chunks: Buffer[] = [];
    return {
      append: async (bytes: Buffer) => {
        chunks.push(bytes);
      },
      finish: async () => {
        this.staged.set(path, Buffer.concat(chunks));
        return { path };
      },
      abandon: async () => {},
    };
  }

  async read(path: string): Promise<AsyncIterable<Buffer> | undefined> {
    const bytes = this.staged.get(path);
    if (bytes === undefined) return undefined;
    return (async function* () {
      for (let at = 0; at < bytes.length; at += 37) yield bytes.subarray(at, at + 37);
    })();
  }

  async remove(path: string): Promise<void> {
    this.staged.delete(path);
  }
}

export class StoreFixture {
  readonly files = new MemoryFiles();
  readonly failures: Error[] = [];
  nextIndex = 1;

  private constructor(
    readonly engine: MemoryEngine,
    public store: StateMachine,
    private readonly options: Partial<StateMachineOptions>,
  ) {}

  static async start(options: Partial<StateMachineOptions> = {}, engine = memoryEngine()): Promise<StoreFixture> {
    await initHash();
    const fixture = new StoreFixture(engine, undefined as unknown as StateMachine, options);
    await fixture.open();
    return fixture;
  }

  private async open(): Promise<number> {
    await this.engine.open();
    this.store = await StateMachine.open(this.engine, {
      clock: systemClock,
      cacheBytes: 100_000,
      // Tests open thousands of stores, and the usual 8 MiB for each would cause a full garbage collection every few of them.
      changeBytes: 1_000_000,
      files: this.files,
      onFailure: (error) => this.failures.push(error),
      ...this.options,
    });
    this.store.setArcResolver(() => wholeRing);
    const position = await this.store.openShard(testShard);
    if (position.appliedIndex === 0 && !position.needsSnapshot) this.store.createShard(testShard, configuration);
    this.nextIndex = position.appliedIndex + 1;
    return position.appliedIndex;
  }

  /** Simulates a restart over the same engine, and returns the applied index. */
  restart(): Promise<number> {
    return this.open();
  }

  applyEntries(entries: readonly RaftEntry[]): Promise<readonly AppliedEntry[]> {
    return new Promise((resolve) => this.store.apply(testShard, entries, resolve));
  }

  /** Applies one entry and returns its outcomes. */
  async apply(spec: EntrySpec): Promise<AppliedEntry['outcomes']> {
    const [applied] = await this.applyEntries([entryAt(this.nextIndex++, spec)]);
    return (applied as AppliedEntry).outcomes;
  }

  sync(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.store.syncMarker((error) => (error ? reject(error) : resolve()));
    });
  }

  /** Trims the removal records of the shard now. */
  async trimRemovals(): Promise<void> {
    this.store.removals.scheduleTrim(this.store['shards'].get(testShard) as ShardState);
    await this.store.removals.untilIdle();
  }

  read(key: string, nowMs = 1000): Promise<PointReadResult> {
    return new Promise((resolve, reject) => {
      const keys = [{ bucketId: bucket, key: Buffer.from(key, 'latin1') }];
      this.store.getMany(keys, nowMs, (error, [value]) => (error ? reject(error) : resolve(value)));
    });
  }

  async readText(key: string, nowMs = 1000): Promise<string | undefined> {
    return (await this.read(key, nowMs))?.value.toString('latin1');
  }

  scan(query: Partial<ScanQuery> = {}): Promise<ScanPageResult> {
    const defaultQuery: ScanQuery = {
      gte: emptyBuffer,
      lt: undefined,
      reverse: false,
      keysOnly: false,
      limit: 10_000,
      maxBytes: 1_000_000,
      accept: () => true,
      share: 1,
      nowMs: 1000,
    };
    return new Promise((resolve, reject) => {
      this.store.scan(bucket, { ...defaultQuery, ...query }, (error, page) => (error ? reject(error) : resolve(page)));
    });
  }

  /**
   * The engine's pairs without the sync marker and the hints. The outcome records are joined into one, because the
   * number of entries in each depends on when batches were written.
   */
  dump(): readonly string[] {
    const pairs = this.engine.dump().filter(([key]) => !isSystem(key, SystemKind.Marker) && key[0] !== expiryTag);
    const outcomes = pairs.filter(([key]) => isSystem(key, SystemKind.Outcomes)).map(([, value]) => value);
    const otherPairs = pairs.filter(([key]) => !isSystem(key, SystemKind.Outcomes));
    const lines = otherPairs.map(([key, value]) => `${key.toString('hex')}=${value.toString('hex')}`);
    return outcomes.length === 0 ? lines : [...lines, `outcomes=${Buffer.concat(outcomes).toString('hex')}`];
  }

  /** The records of outcomes, with the index of the last entry in each. */
  get outcomeRecords(): readonly { readonly index: number; readonly bytes: Buffer }[] {
    const records = this.engine.dump().filter(([key]) => isSystem(key, SystemKind.Outcomes));
    return records.map(([key, bytes]) => ({ index: key.readUIntBE(4, 6), bytes }));
  }

  /** The number of expiry hints. A hint may outlive its key. */
  get expiryHints(): number {
    return this.engine.dump().filter(([key]) => key[0] === expiryTag).length;
  }

  /** Takes a snapshot and stages it in `files`. Returns its path and its description. */
  async stageSnapshot(files: MemoryFiles = this.files, chunkBytes = 100, id = testShard) {
    const source = await this.store.createSnapshot(id);
    const file = await files.create(id);
    for (;;) {
      const chunk = await source.nextChunk(chunkBytes);
      if (chunk === undefined) break;
      await file.append(chunk);
    }
    await source.close();
    const { path } = await file.finish();
    const { appliedIndex, appliedTerm, configuration: currentConfiguration } = source.position;
    return { path, metadata: { index: appliedIndex, term: appliedTerm, configuration: currentConfiguration } };
  }
}
