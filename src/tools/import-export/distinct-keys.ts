/**
 * Counts how many different keys an import stored, in bounded memory. Keys are compared by 64-bit hashes: among 100 million keys, the
 * chance that two are counted as one is 1 in 3,700. Only the count depends on that, never what is stored.
 *
 * Hashes that do not fit in memory go to a temporary file as sorted runs without duplicates, which `count` merges.
 */
import { closeSync, mkdtempSync, openSync, readSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { assert, messageOf } from '../../base/index.js';
import { hash64, initHash } from '../../protocol/ring/index.js';

const hashBytes = BigUint64Array.BYTES_PER_ELEMENT;
const defaultMaxHashes = 1024 * 1024;
/** The array grows on demand. Allocating its maximum can start a full garbage collection, which costs more than a small import. */
const initialHashes = 1024;

/** The hashes of a run that have not been merged yet, as indexes into the file. */
type Run = { from: number; readonly to: number };

/** Sorts and removes duplicates in place, and returns the part of the array that holds the result. */
function sortUnique(hashes: BigUint64Array): BigUint64Array {
  hashes.sort();
  let count = 0;
  for (const hash of hashes) {
    if (count === 0 || hashes[count - 1] !== hash) hashes[count++] = hash;
  }
  return hashes.subarray(0, count);
}

const bytesOf = (hashes: BigUint64Array): Uint8Array =>
  new Uint8Array(hashes.buffer, hashes.byteOffset, hashes.byteLength);

export class DistinctKeyCounter {
  /** Why the temporary file could not be written. The import goes on, and `count` can then be too high. */
  failure: string | undefined;
  private hashes: BigUint64Array;
  private length = 0;
  private spillFd: number | undefined;
  private readonly runs: Run[] = [];
  private unspilledCount = 0;

  private constructor(
    private readonly maxHashes: number,
    private readonly directory: string,
  ) {
    this.hashes = new BigUint64Array(Math.min(initialHashes, maxHashes));
  }

  static async create(maxHashes = defaultMaxHashes, directory = tmpdir()): Promise<DistinctKeyCounter> {
    await initHash();
    return new DistinctKeyCounter(maxHashes, directory);
  }

  add(key: Buffer): void {
    if (this.length === this.maxHashes) this.spill();
    else if (this.length === this.hashes.length) this.grow();
    this.hashes[this.length++] = hash64(key);
  }

  /** Returns the number of distinct keys. Call it once, after the last key. */
  count(): number {
    if (this.spillFd === undefined)
      return this.unspilledCount + sortUnique(this.hashes.subarray(0, this.length)).length;
    this.spill();
    let count = this.unspilledCount;
    while (this.runs.some(({ from, to }) => from < to)) count += this.mergeStep(this.spillFd);
    return count;
  }

  close(): void {
    if (this.spillFd !== undefined) closeSync(this.spillFd);
    this.spillFd = undefined;
  }

  private grow(): void {
    const hashes = new BigUint64Array(Math.min(2 * this.length, this.maxHashes));
    hashes.set(this.hashes);
    this.hashes = hashes;
  }

  private spill(): void {
    const run = sortUnique(this.hashes.subarray(0, this.length));
    this.length = 0;
    if (this.failure === undefined) {
      try {
        this.spillFd ??= this.openUnlinkedFile();
        writeFileSync(this.spillFd, bytesOf(run));
        const from = this.runs.at(-1)?.to ?? 0;
        this.runs.push({ from, to: from + run.length });
        return;
      } catch (error) {
        this.failure = messageOf(error);
      }
    }
    this.unspilledCount += run.length;
  }

  /** Opens a temporary file and unlinks it, so that its space is freed even if the process is killed. */
  private openUnlinkedFile(): number {
    const directory = mkdtempSync(join(this.directory, 'kvctl-import-'));
    try {
      return openSync(join(directory, 'hashes'), 'w+', 0o600);
    } finally {
      rmSync(directory, { recursive: true, force: true });
    }
  }

  /**
   * One merge step. Reads the next block of each run, and counts the distinct hashes up to the smallest of the blocks'
   * last hashes. The unread part of every run has only larger hashes.
   */
  private mergeStep(spillFd: number): number {
    const runs = this.runs.filter(({ from, to }) => from < to);
    const hashesPerRun = Math.floor(this.hashes.length / runs.length);
    assert(hashesPerRun > 0, 'more runs than hashes in memory');
    const blocks = runs.map((run, index) => {
      const block = this.hashes.subarray(
        index * hashesPerRun,
        index * hashesPerRun + Math.min(hashesPerRun, run.to - run.from),
      );
      const bytesRead = readSync(spillFd, bytesOf(block), 0, block.byteLength, run.from * hashBytes);
      assert(bytesRead === block.byteLength, 'the file of hashes is shorter than what was written');
      return { run, block };
    });
    // biome-ignore lint/complexity/useMathMinMax: Math.min throws on a bigint.
    const upperBound = blocks.map(({ block }) => block.at(-1) as bigint).reduce((a, b) => (a < b ? a : b));
    let length = 0;
    for (const { run, block } of blocks) {
      const mergedCount = block.findLastIndex((hash) => hash <= upperBound) + 1;
      this.hashes.set(block.subarray(0, mergedCount), length);
      length += mergedCount;
      run.from += mergedCount;
    }
    return sortUnique(this.hashes.subarray(0, length)).length;
  }
}
