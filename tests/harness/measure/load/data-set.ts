/**
 * A large data set whose values are derived from the key's number, so that loading, overwriting and verifying need only
 * one version number per key in memory.
 *
 * Invariants:
 * 1. `versions[n]` is the last acknowledged version of key n; nothing else writes these keys.
 * 2. A key has at most one write in flight, and none after a write of unknown outcome, so it holds its version or the
 *    next.
 */
import { isUtf8 } from 'node:buffer';
import { createWriteStream } from 'node:fs';
import { pipeline } from 'node:stream/promises';
import { isRingraftError, seededRandom } from '../../../../src/base/index.js';
import type { DirectClient } from '../../../../src/client/direct/index.js';
import { forEachChunk, numberedKey, randomValue } from '../../../../src/tools/load-generator/index.js';
import type { ViolationLog } from '../../crash/violations.js';
import { bucket, operationTimeoutMs } from '../runner/program.js';
import { readBack } from './keys.js';

const batchesInFlight = 4;
const maxKeysPerBatch = 2000;
const maxBytesPerBatch = 4 * 1024 * 1024;
const linesPerWrite = 1000;
const headerBytes = 24;
const maxReportedKeys = 5;

export class VersionedDataSet {
  private readonly versions: Uint32Array;
  /** Keys with a single write in flight, or with one of unknown outcome. */
  private readonly unsettledKeys = new Set<number>();
  private readonly filler: Buffer;
  private wrongCount = 0;

  constructor(
    readonly keys: number,
    private readonly valueBytes: number,
    /** With a filler much longer than a value, adjacent values do not compress together. */
    fillerBytes = valueBytes,
    isText = false,
  ) {
    this.versions = new Uint32Array(keys);
    const bytes = randomValue(fillerBytes, seededRandom(1));
    this.filler = isText ? Buffer.from(bytes.toString('base64').slice(0, fillerBytes)) : bytes;
  }

  private keyOf = (keyNumber: number): string => numberedKey('data', keyNumber);

  /**
   * A value starts with the number and the version, as far as they fit, followed by filler from a different offset for
   * every key.
   */
  private valueOf(keyNumber: number, version: number): Buffer {
    const value = Buffer.allocUnsafe(this.valueBytes);
    const fillerOffset =
      (keyNumber * (this.filler.length > this.valueBytes ? 7919 : 1)) % Math.max(1, this.filler.length);
    this.filler.copy(value, this.filler.copy(value, 0, fillerOffset), 0, fillerOffset);
    value.write(`${version}/${keyNumber}`.padStart(headerBytes, '0'), 0, 'latin1');
    return value;
  }

  /** Writes the next version of the keys in [`from`, `to`). Throws if a write fails. */
  async write(client: DirectClient, from: number, to: number, onWritten: (keys: number) => void): Promise<void> {
    const chunkSize = Math.max(1, Math.min(maxKeysPerBatch, Math.floor(maxBytesPerBatch / (this.valueBytes + 64))));
    await forEachChunk({ count: to - from, chunkSize, concurrency: batchesInFlight }, async (start, end) => {
      const firstNumber = from + start;
      const pairs = Array.from({ length: end - start }, (_, index) => {
        const keyNumber = firstNumber + index;
        return [this.keyOf(keyNumber), this.valueOf(keyNumber, (this.versions[keyNumber] ?? 0) + 1)] as const;
      });
      const settled = await client.putMany(bucket, pairs, { timeoutMs: operationTimeoutMs });
      settled.forEach((outcome, index) => {
        if (!outcome.ok) throw outcome.error;
        this.versions[firstNumber + index] = (this.versions[firstNumber + index] ?? 0) + 1;
      });
      onWritten(pairs.length);
    });
  }

  /** The first version of a key, as a record of an import or export. */
  firstRecordOf(keyNumber: number): { readonly key: string; readonly value?: string; readonly valueB64?: string } {
    const [key, value] = [this.keyOf(keyNumber), this.valueOf(keyNumber, 1)];
    return isUtf8(value) ? { key, value: value.toString() } : { key, valueB64: value.toString('base64') };
  }

  /** Writes the first version of the keys in [`from`, `to`) to an NDJSON file. */
  writeImportFile(path: string, from = 0, to = this.keys): Promise<void> {
    return pipeline(this.ndjsonChunks(from, to), createWriteStream(path));
  }

  private *ndjsonChunks(from: number, to: number): Generator<string> {
    for (let start = from; start < to; start += linesPerWrite) {
      const length = Math.min(linesPerWrite, to - start);
      yield Array.from({ length }, (_, index) => `${JSON.stringify(this.firstRecordOf(start + index))}\n`).join('');
    }
  }

  /** Records that the first version of every key was imported. */
  recordImported(): void {
    this.versions.fill(1);
  }

  /** Whether the key must not be written now. */
  isUnsettled(keyNumber: number): boolean {
    return this.unsettledKeys.has(keyNumber);
  }

  /** Writes the next version of one key. Throws if that fails. */
  async putOne(client: DirectClient, keyNumber: number, timeoutMs: number): Promise<void> {
    const version = (this.versions[keyNumber] ?? 0) + 1;
    this.unsettledKeys.add(keyNumber);
    try {
      await client.put(bucket, this.keyOf(keyNumber), this.valueOf(keyNumber, version), { timeoutMs });
      this.versions[keyNumber] = version;
    } catch (error) {
      if (isRingraftError(error) && error.happened === 'unknown') throw error;
      this.unsettledKeys.delete(keyNumber);
      throw error;
    }
    this.unsettledKeys.delete(keyNumber);
  }

  /** Reads one key and checks that it holds the last acknowledged version or a later one. Throws if the read fails. */
  async getOne(client: DirectClient, violations: ViolationLog, keyNumber: number, timeoutMs: number): Promise<void> {
    const minVersion = this.versions[keyNumber] ?? 0;
    const result = await client.get(bucket, this.keyOf(keyNumber), { timeoutMs });
    this.check(violations, keyNumber, result?.value, minVersion);
  }

  /** Whether the key holds one of the versions it may hold. */
  private isValidValue(keyNumber: number, value: Buffer | undefined, minVersion: number): boolean {
    const maxVersion = (this.versions[keyNumber] ?? 0) + (this.unsettledKeys.has(keyNumber) ? 1 : 0);
    for (let version = maxVersion; version >= minVersion; version--) {
      if (version === 0 ? value === undefined : value?.equals(this.valueOf(keyNumber, version))) return true;
    }
    return false;
  }

  private check(violations: ViolationLog, keyNumber: number, value: Buffer | undefined, minVersion: number): boolean {
    if (this.isValidValue(keyNumber, value, minVersion)) return true;
    if (++this.wrongCount > maxReportedKeys) return false;
    const actualText =
      value === undefined ? 'missing' : `holds ${JSON.stringify(value.toString('latin1', 0, headerBytes))}`;
    violations.add(`${this.keyOf(keyNumber)}: version ${minVersion} was acknowledged before, it is ${actualText}`);
    return false;
  }

  /** Reads every key and compares it byte for byte. No writes may be in flight. */
  async verify(client: DirectClient, violations: ViolationLog, onRead: (keys: number) => void): Promise<void> {
    let wrongCount = 0;
    const check = (keyNumber: number, value: Buffer | undefined): void => {
      if (!this.check(violations, keyNumber, value, this.versions[keyNumber] ?? 0)) wrongCount++;
    };
    await readBack(client, this.keys, this.keyOf, check, onRead);
    if (wrongCount > maxReportedKeys) violations.add(`${wrongCount} of ${this.keys} keys are lost or wrong`);
  }
}
