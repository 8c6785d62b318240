/**
 * A seeded simulation of one engine with value files: batches, lookups and long-lived iterators during garbage
 * collection, with kills, power losses, bit flips and a full disk. It is checked against a map of what was written:
 *
 * - `value`: a read returns what was written at the time of the lookup or of the iterator's creation.
 * - `prefix`: after a crash the engine has the state after one of its batches, no earlier than the last synced one.
 * - `space`: at rest the files take at most 1.5 times the live data, plus the slack.
 */
import { crc32 } from 'node:zlib';
import { isDiskFullError, messageOf, pause } from '../../src/base/index.js';
import type { Engine, EnginePair } from '../../src/storage/engine/index.js';
import { decodePointer } from '../../src/storage/value-files/format.js';
import { type Compression, SeparatingEngine, type ValueLimits } from '../../src/storage/value-files/index.js';
import { lookUp } from '../../src/storage/value-files/tree-reads.js';
import { memoryEngine } from '../support/memory-engine.js';
import { silentLogger } from '../support/silent-logger.js';
import { Violation } from './checks.js';
import { Life } from './life.js';
import { ValueDisk, valueDirectory } from './value-disk.js';
import { World } from './world.js';

type State = ReadonlyMap<string, Buffer>;

const range = { gte: Buffer.from('d'), lt: Buffer.from('e') };
const rules = { ranges: [range], isInRanges: (key: Buffer) => key[0] === 0x64, hasChecksum: () => true };
const uniqueBytes = 12;
const faultsEndMs = 1500;
/** Longer than a file's backoff after a failure. */
const restMs = 130_000;
/** The maximum overhead of a value in a file: its directory entry, and the header of a chunk of its own. */
const overheadBytes = 28;

const checksumOf = (key: Buffer, value: Buffer): number => crc32(value.subarray(0, -4), crc32(key));
const isIntact = (key: Buffer, value: Buffer): boolean =>
  checksumOf(key, value) === value.readUInt32BE(value.length - 4);

export const noValueCounts = { batches: 0, reads: 0, crashes: 0, torn: 0, flips: 0, removed: 0, movedBytes: 0 };
export type ValueRun = {
  readonly failure: { readonly check: string; readonly message: string } | undefined;
  readonly counts: typeof noValueCounts;
};

class ValueSimulation {
  readonly counts = { ...noValueCounts };
  private life: Life | undefined;
  private engine: SeparatingEngine | undefined;
  private readonly tree = memoryEngine((action) => this.life?.schedule(0.02 + this.world.fraction(), action));
  readonly disk: ValueDisk;
  private readonly limits: ValueLimits;
  private readonly keys: readonly string[];
  /** The state after each submitted batch. The first is durable. */
  private states: State[] = [new Map()];
  /** The position of the last acknowledged state. */
  private told = 0;
  /** Values with a flipped bit. */
  private readonly flipped = new Set<string>();
  /** Every written value, with the forms in which a file may store it. */
  private readonly storedForms: (readonly [value: Buffer, stored: Buffer])[] = [];
  private isResting = false;
  private users = 0;

  constructor(
    private readonly world: World,
    private readonly compression: Compression,
  ) {
    this.disk = new ValueDisk(world, (delayMs, action) => this.life?.schedule(delayMs, action));
    const fileBytes = world.pick([1000, 4000]);
    this.limits = {
      minValueBytes: 200,
      minSmallValueBytes: 100,
      largeTreeBytes: 0,
      minCompressibleBytes: 200,
      minFileBytes: fileBytes,
      maxFileBytes: 2 * fileBytes,
      slackBytes: fileBytes,
      sliceBytes: world.pick([300, 2000]),
      minSurveyRestMs: world.pick([5, 100]),
    };
    this.keys = Array.from({ length: world.pick([4, 30, 120]) }, (_, at) => `d${at}`);
  }

  async run(): Promise<void> {
    const { world } = this;
    this.boot();
    for (let left = world.between(0, 8); left > 0; left--) world.at(world.between(1, faultsEndMs), () => this.fault());
    await world.runUntil(faultsEndMs + 300);
    this.isResting = true;
    await world.runUntil(world.nowMs + restMs);
    const { engine } = this;
    if (engine === undefined || this.users > 0) throw new Violation('liveness', 'somebody waits for ever');
    this.checkSpace();
    let isClosed = false;
    this.use(async () => {
      await this.checkAll(engine);
      await engine.close();
      isClosed = true;
    });
    await world.runUntil(world.nowMs + restMs);
    this.counts.movedBytes += engine.apart.figures().movedBytes;
    if (!isClosed || this.disk.openHandles > 0) throw new Violation('liveness', 'the engine does not close its files');
  }

  private use(work: () => Promise<void>): void {
    this.users++;
    work().then(
      () => this.users--,
      (error) => this.world.fail(error),
    );
  }

  private boot(): void {
    const { world, tree, disk, limits, compression } = this;
    const life = new Life('node', world, { rate: 1, wallOffsetMs: 0 });
    this.life = life;
    const surroundings = {
      clock: life.clock,
      logger: silentLogger,
      maySeparate: () => true,
      hasSpaceFor: () => true,
      isLowOnSpace: () => disk.isFull,
    };
    const engine = new SeparatingEngine({
      tree,
      disk,
      limits,
      compression,
      rules,
      directory: valueDirectory,
      ...surroundings,
    });
    this.use(async () => {
      await engine.open();
      const [problem] = await engine.apart.check();
      if (problem !== undefined) throw new Violation('prefix', problem);
      await this.checkAll(engine);
      this.engine = engine;
      engine.apart.startReclaiming();
      for (const work of [this.write, this.lookUp, this.iterate]) {
        this.use(async () => {
          while (!this.isResting) await work.call(this, engine, life);
        });
      }
    });
  }

  private fault(): void {
    const { world, disk } = this;
    const kind = world.pick(['kill', 'power', 'power', 'flip', 'full'] as const);
    if (kind === 'flip') this.flip();
    else if (kind !== 'full') this.crash(kind === 'power');
    else {
      disk.isFull = true;
      world.at(world.between(1, 50), () => {
        disk.isFull = false;
      });
    }
  }

  private crash(isPower: boolean): void {
    if (this.life === undefined) return;
    this.counts.crashes++;
    this.counts.movedBytes += this.engine?.apart.figures().movedBytes ?? 0;
    this.life.end();
    this.life = undefined;
    this.engine = undefined;
    this.users = 0;
    this.disk.crash();
    this.tree.crash(isPower ? this.world.between(0, 4) : Number.POSITIVE_INFINITY);
    this.world.at(5, () => this.boot());
  }

  /** Flips a bit anywhere in a file: in a live or dead value, or in a chunk header. */
  private flip(): void {
    const { world, disk } = this;
    const files = [...disk.inodes].filter(([, { bytes }]) => bytes.length > 0);
    if (files.length === 0) return;
    const [, { bytes }] = world.pick(files);
    const at = world.between(0, bytes.length - 1);
    // Each value begins with bytes that no other has, compressed or not.
    for (const [value, stored] of this.storedForms) {
      const start = bytes.lastIndexOf(stored.subarray(0, uniqueBytes), at);
      if (start >= 0 && at < start + stored.length) this.flipped.add(value.toString('latin1'));
    }
    bytes[at] = (bytes[at] as number) ^ (1 << world.between(0, 7));
    this.counts.flips++;
  }

  private isFlipped(value: Buffer | undefined): boolean {
    return this.flipped.size > 0 && value !== undefined && this.flipped.has(value.toString('latin1'));
  }

  private valueFor(key: Buffer): Buffer {
    const { world } = this;
    const value = Buffer.alloc(world.pick([20, 100, 150, 400, 900]));
    const isText = world.chance(0.3);
    for (let at = 1; at < value.length; at++) value[at] = isText && at > 12 ? at % 7 : world.between(0, 255);
    value.writeUInt32BE(checksumOf(key, value), value.length - 4);
    const copy = Buffer.from(value);
    this.storedForms.push([copy, copy]);
    if (isText) this.storedForms.push([copy, this.compression.compress?.(copy) ?? copy]);
    return value;
  }

  private async write(engine: Engine, life: Life): Promise<void> {
    const { world } = this;
    await pause(life.clock, world.pick([0, 1, 20]));
    const batch = engine.batch();
    const state = new Map(this.states.at(-1));
    for (let left = world.between(1, 6); left > 0; left--) {
      const name = world.pick(this.keys);
      const key = Buffer.from(name);
      if (world.chance(0.15)) {
        state.delete(name);
        batch.delete(key);
      } else {
        const value = this.valueFor(key);
        state.set(name, Buffer.from(value));
        batch.put(key, value);
        value.fill(0);
      }
      key.fill(0);
    }
    this.states.push(state);
    const sync = world.chance(0.2);
    const error = await new Promise<Error | undefined>((resolve) => batch.write(sync, resolve));
    if (error !== undefined) {
      if (!isDiskFullError(error)) throw error;
      // The node reopens its engine.
      this.crash(false);
      return new Promise(() => {});
    }
    this.counts.batches++;
    if (sync) this.states = [state];
    this.told = this.states.length - 1;
  }

  /** Whether the engine may show this for what was written. */
  private isShown(name: string, shown: Buffer | undefined, written: Buffer | undefined): boolean {
    if (shown === undefined || written === undefined) return shown === written;
    return shown.equals(written) || (this.isFlipped(written) && !isIntact(Buffer.from(name), shown));
  }

  private async lookUp(engine: Engine, life: Life): Promise<void> {
    await pause(life.clock, this.world.between(0, 10));
    const name = this.world.pick(this.keys);
    const written = this.states.slice(this.told).map((state) => state.get(name));
    this.counts.reads++;
    try {
      const [shown] = await lookUp(engine, [Buffer.from(name)]);
      if (!written.some((value) => this.isShown(name, shown, value))) throw new Error('it is another value');
    } catch (error) {
      const isDamage = messageOf(error).startsWith('Corruption') && written.some((value) => this.isFlipped(value));
      if (!isDamage) throw new Violation('value', `${name}: ${messageOf(error)}`);
    }
  }

  private async iterate(engine: Engine, life: Life): Promise<void> {
    await pause(life.clock, this.world.between(0, 100));
    const states = this.states.slice(this.told);
    const pairs = await this.pairsOf(engine, () => pause(life.clock, this.world.pick([0, 0, 5, 100])));
    if (!states.some((state) => this.isState(pairs, state)))
      throw new Violation('value', 'an iterator shows what never was');
  }

  private async pairsOf(engine: Engine, rest: () => Promise<void>): Promise<readonly EnginePair[]> {
    const iterator = engine.iterate(range);
    const pairs: EnginePair[] = [];
    for (;;) {
      await rest();
      const some = await new Promise<readonly EnginePair[]>((resolve, reject) =>
        iterator.next(this.world.between(1, 40), (error, page) => (error ? reject(error) : resolve(page))),
      );
      if (some.length === 0) break;
      for (const pair of some) pairs.push(pair);
    }
    iterator.close();
    this.counts.reads += pairs.length;
    return pairs;
  }

  private isState(pairs: readonly EnginePair[], state: State): boolean {
    const isRight = ([key, shown]: EnginePair): boolean => this.isShown(`${key}`, shown, state.get(`${key}`));
    return pairs.length === state.size && pairs.every(isRight);
  }

  /** Checks the whole engine, and continues from the state that it finds. */
  private async checkAll(engine: Engine): Promise<void> {
    const pairs = await this.pairsOf(engine, () => Promise.resolve());
    const state = this.states.findLast((one) => this.isState(pairs, one));
    if (state === undefined) throw new Violation('prefix', 'the engine is as after none of its batches');
    this.states = [state];
    this.told = 0;
  }

  private checkSpace(): void {
    const { disk, tree } = this;
    const pointers = tree.dump().flatMap(([, value]) => decodePointer(value) ?? []);
    const liveBytes = pointers.reduce((sum, { bytes }) => sum + bytes + overheadBytes, 0);
    // Ignore what each torn write left at the end of a file, which is at most one batch.
    const tornBytes = disk.counts.torn * 6000;
    if (disk.bytes > 1.5 * liveBytes + this.limits.slackBytes + tornBytes)
      throw new Violation('space', `${disk.bytes} bytes of files for ${liveBytes} that are live`);
  }
}

export async function runValueSeed(seed: number, compression: Compression): Promise<ValueRun> {
  const simulation = new ValueSimulation(new World(seed), compression);
  const failure = await simulation.run().then(
    () => undefined,
    (error: unknown) => ({
      check: error instanceof Violation ? error.check : error instanceof Error ? error.name : 'error',
      message: messageOf(error),
    }),
  );
  const { torn, removed } = simulation.disk.counts;
  return { failure, counts: { ...simulation.counts, torn, removed } };
}
