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
import { compress } from '../../src/storage/engine/index.js';
import { decodePointer } from '../../src/storage/value-files/format.js';
import { type ValueLimits, ValueSeparatingEngine } from '../../src/storage/value-files/index.js';
import { getManyFromTree } from '../../src/storage/value-files/tree-reads.js';
import { silentLogger } from '../support/silent-logger.js';
import { memoryEngine } from '../support/storage/memory-engine.js';
import { Violation } from './checkers/raft-checks.js';
import { failureOf } from './driver.js';
import type { SimRunFailure } from './run.js';
import { SimProcess } from './world/sim-process.js';
import { ValueDisk, valueDirectory } from './world/value-disk.js';
import { SimWorld } from './world/world.js';

type EngineState = ReadonlyMap<string, Buffer>;

const range = { gte: Buffer.from('d'), lt: Buffer.from('e') };
const rules = { ranges: [range], isInRanges: (key: Buffer) => key[0] === 0x64, hasChecksum: () => true };
const uniqueBytes = 12;
const faultsEndMs = 1500;
/** Longer than a file's backoff after a failure. */
const idlePhaseMs = 130_000;
/** The maximum overhead of a value in a file: its directory entry, and the header of a chunk of its own. */
const overheadBytes = 28;

const checksumOf = (key: Buffer, value: Buffer): number => crc32(value.subarray(0, -4), crc32(key));
const isIntact = (key: Buffer, value: Buffer): boolean =>
  checksumOf(key, value) === value.readUInt32BE(value.length - 4);

export const zeroValueCounts = { batches: 0, reads: 0, crashes: 0, torn: 0, flips: 0, removed: 0, movedBytes: 0 };
export type ValueRun = {
  readonly failure: SimRunFailure | undefined;
  readonly counts: typeof zeroValueCounts;
};

class ValueSimulation {
  readonly counts = { ...zeroValueCounts };
  private process: SimProcess | undefined;
  private engine: ValueSeparatingEngine | undefined;
  private readonly tree = memoryEngine((action) => this.process?.schedule(0.02 + this.world.fraction(), action));
  readonly disk: ValueDisk;
  private readonly limits: ValueLimits;
  private readonly keys: readonly string[];
  /** The state after each submitted batch. The first is durable. */
  private states: EngineState[] = [new Map()];
  /** The position of the last acknowledged state. */
  private acknowledgedIndex = 0;
  /** Values with a flipped bit. */
  private readonly flippedValues = new Set<string>();
  /** Every written value, with the forms in which a file may store it. */
  private readonly storedForms: (readonly [value: Buffer, stored: Buffer])[] = [];
  private isIdlePhase = false;
  private activeTasks = 0;

  constructor(private readonly world: SimWorld) {
    this.disk = new ValueDisk(world, (delayMs, action) => this.process?.schedule(delayMs, action));
    const fileBytes = world.pick([1000, 4000]);
    this.limits = {
      minSeparatedBytes: 200,
      largeTreeMinSeparatedBytes: 100,
      largeTreeBytes: 0,
      minCompressibleBytes: 200,
      minFileBytes: fileBytes,
      maxFileBytes: 2 * fileBytes,
      minTotalBytesForGc: fileBytes,
      sliceBytes: world.pick([300, 2000]),
      minSurveyPauseMs: world.pick([5, 100]),
    };
    this.keys = Array.from({ length: world.pick([4, 30, 120]) }, (_, index) => `d${index}`);
  }

  async run(): Promise<void> {
    const { world } = this;
    this.boot();
    for (let remaining = world.between(0, 8); remaining > 0; remaining--)
      world.schedule(world.between(1, faultsEndMs), () => this.injectFault());
    await world.runUntil(faultsEndMs + 300);
    this.isIdlePhase = true;
    await world.runUntil(world.nowMs + idlePhaseMs);
    const { engine } = this;
    if (engine === undefined || this.activeTasks > 0) throw new Violation('liveness', 'somebody waits for ever');
    this.checkSpace();
    let isClosed = false;
    this.spawn(async () => {
      await this.checkAll(engine);
      await engine.close();
      isClosed = true;
    });
    await world.runUntil(world.nowMs + idlePhaseMs);
    this.counts.movedBytes += engine.separatedValues.metrics().movedBytes;
    if (!isClosed || this.disk.openHandles > 0) throw new Violation('liveness', 'the engine does not close its files');
  }

  private spawn(work: () => Promise<void>): void {
    this.activeTasks++;
    work().then(
      () => this.activeTasks--,
      (error) => this.world.fail(error),
    );
  }

  private boot(): void {
    const { world, tree, disk, limits } = this;
    const process = new SimProcess('node', world, { rate: 1, wallOffsetMs: 0 });
    this.process = process;
    const environment = {
      clock: process.clock,
      logger: silentLogger,
      maySeparate: () => true,
      hasSpaceFor: () => true,
      isLowOnSpace: () => disk.isFull,
    };
    const engine = new ValueSeparatingEngine({
      tree,
      disk,
      limits,
      rules,
      directory: valueDirectory,
      ...environment,
    });
    this.spawn(async () => {
      await engine.open();
      const [problem] = await engine.separatedValues.findDamagedFiles();
      if (problem !== undefined) throw new Violation('prefix', problem);
      await this.checkAll(engine);
      this.engine = engine;
      engine.separatedValues.startReclaiming();
      for (const work of [this.write, this.lookUp, this.iterate]) {
        this.spawn(async () => {
          while (!this.isIdlePhase) await work.call(this, engine, process);
        });
      }
    });
  }

  private injectFault(): void {
    const { world, disk } = this;
    const kind = world.pick(['kill', 'power', 'power', 'flip', 'full'] as const);
    if (kind === 'flip') this.flipBit();
    else if (kind !== 'full') this.crash(kind === 'power');
    else {
      disk.isFull = true;
      world.schedule(world.between(1, 50), () => {
        disk.isFull = false;
      });
    }
  }

  private crash(isPowerLoss: boolean): void {
    if (this.process === undefined) return;
    this.counts.crashes++;
    this.counts.movedBytes += this.engine?.separatedValues.metrics().movedBytes ?? 0;
    this.process.end();
    this.process = undefined;
    this.engine = undefined;
    this.activeTasks = 0;
    this.disk.crash();
    this.tree.crash(isPowerLoss ? this.world.between(0, 4) : Number.POSITIVE_INFINITY);
    this.world.schedule(5, () => this.boot());
  }

  /** Flips a bit anywhere in a file: in a live or dead value, or in a chunk header. */
  private flipBit(): void {
    const { world, disk } = this;
    const files = [...disk.inodes].filter(([, { bytes }]) => bytes.length > 0);
    if (files.length === 0) return;
    const [, { bytes }] = world.pick(files);
    const offset = world.between(0, bytes.length - 1);
    // Each value begins with bytes that no other has, compressed or not.
    for (const [value, stored] of this.storedForms) {
      const start = bytes.lastIndexOf(stored.subarray(0, uniqueBytes), offset);
      if (start >= 0 && offset < start + stored.length) this.flippedValues.add(value.toString('latin1'));
    }
    bytes[offset] = (bytes[offset] as number) ^ (1 << world.between(0, 7));
    this.counts.flips++;
  }

  private isFlipped(value: Buffer | undefined): boolean {
    return this.flippedValues.size > 0 && value !== undefined && this.flippedValues.has(value.toString('latin1'));
  }

  private valueFor(key: Buffer): Buffer {
    const { world } = this;
    const value = Buffer.alloc(world.pick([20, 100, 150, 400, 900]));
    const isText = world.chance(0.3);
    for (let offset = 1; offset < value.length; offset++)
      value[offset] = isText && offset > 12 ? offset % 7 : world.between(0, 255);
    value.writeUInt32BE(checksumOf(key, value), value.length - 4);
    const copy = Buffer.from(value);
    this.storedForms.push([copy, copy]);
    if (isText) this.storedForms.push([copy, compress(copy)]);
    return value;
  }

  private async write(engine: Engine, process: SimProcess): Promise<void> {
    const { world } = this;
    await pause(process.clock, world.pick([0, 1, 20]));
    const batch = engine.batch();
    const state = new Map(this.states.at(-1));
    for (let remaining = world.between(1, 6); remaining > 0; remaining--) {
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
    this.acknowledgedIndex = this.states.length - 1;
  }

  /** Whether the engine may show this for what was written. */
  private isValidRead(name: string, actual: Buffer | undefined, written: Buffer | undefined): boolean {
    if (actual === undefined || written === undefined) return actual === written;
    return actual.equals(written) || (this.isFlipped(written) && !isIntact(Buffer.from(name), actual));
  }

  private async lookUp(engine: Engine, process: SimProcess): Promise<void> {
    await pause(process.clock, this.world.between(0, 10));
    const name = this.world.pick(this.keys);
    const written = this.states.slice(this.acknowledgedIndex).map((state) => state.get(name));
    this.counts.reads++;
    try {
      const [actual] = await getManyFromTree(engine, [Buffer.from(name)]);
      if (!written.some((value) => this.isValidRead(name, actual, value))) throw new Error('it is another value');
    } catch (error) {
      const isDamage = messageOf(error).startsWith('Corruption') && written.some((value) => this.isFlipped(value));
      if (!isDamage) throw new Violation('value', `${name}: ${messageOf(error)}`);
    }
  }

  private async iterate(engine: Engine, process: SimProcess): Promise<void> {
    await pause(process.clock, this.world.between(0, 100));
    const states = this.states.slice(this.acknowledgedIndex);
    const pairs = await this.pairsOf(engine, () => pause(process.clock, this.world.pick([0, 0, 5, 100])));
    if (!states.some((state) => this.matchesState(pairs, state)))
      throw new Violation('value', 'an iterator shows what never was');
  }

  private async pairsOf(engine: Engine, pauseBetweenPages: () => Promise<void>): Promise<readonly EnginePair[]> {
    const iterator = engine.iterate(range);
    const pairs: EnginePair[] = [];
    for (;;) {
      await pauseBetweenPages();
      const pagePairs = await new Promise<readonly EnginePair[]>((resolve, reject) =>
        iterator.next(this.world.between(1, 40), (error, page) => (error ? reject(error) : resolve(page))),
      );
      if (pagePairs.length === 0) break;
      for (const pair of pagePairs) pairs.push(pair);
    }
    iterator.close();
    this.counts.reads += pairs.length;
    return pairs;
  }

  private matchesState(pairs: readonly EnginePair[], state: EngineState): boolean {
    const isValidPair = ([key, actual]: EnginePair): boolean => this.isValidRead(`${key}`, actual, state.get(`${key}`));
    return pairs.length === state.size && pairs.every(isValidPair);
  }

  /** Checks the whole engine, and continues from the state that it finds. */
  private async checkAll(engine: Engine): Promise<void> {
    const pairs = await this.pairsOf(engine, () => Promise.resolve());
    const state = this.states.findLast((candidate) => this.matchesState(pairs, candidate));
    if (state === undefined) throw new Violation('prefix', 'the engine is as after none of its batches');
    this.states = [state];
    this.acknowledgedIndex = 0;
  }

  private checkSpace(): void {
    const { disk, tree } = this;
    const pointers = tree.dump().flatMap(([, value]) => decodePointer(value) ?? []);
    const liveBytes = pointers.reduce((sum, { bytes }) => sum + bytes + overheadBytes, 0);
    // Ignore what each torn write left at the end of a file, which is at most one batch.
    const tornBytes = disk.counts.torn * 6000;
    if (disk.bytes > 1.5 * liveBytes + this.limits.minTotalBytesForGc + tornBytes)
      throw new Violation('space', `${disk.bytes} bytes of files for ${liveBytes} that are live`);
  }
}

export async function runValueSeed(seed: number): Promise<ValueRun> {
  const simulation = new ValueSimulation(new SimWorld(seed));
  const failure = await simulation.run().then(() => undefined, failureOf);
  const { torn, removed } = simulation.disk.counts;
  return { failure, counts: { ...simulation.counts, torn, removed } };
}
