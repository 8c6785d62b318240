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
import { isRingraftError, seededRandom } from '../../src/base/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { inPieces, numberedKey, randomValue } from '../../src/tools/load-generator/index.js';
import type { Violations } from '../crash/violations.js';
import { readBack } from './keys.js';
import { bucket, operationTimeoutMs } from './program.js';

const batchesInFlight = 4;
const maxKeysPerBatch = 2000;
const maxBytesPerBatch = 4 * 1024 * 1024;
const headBytes = 24;
const reportedKeys = 5;

export class DataSet {
  private readonly versions: Uint32Array;
  /** Keys with a single write in flight, or with one of unknown outcome. */
  private readonly unsettled = new Set<number>();
  private readonly filler: Buffer;
  private wrong = 0;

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

  private keyOf = (number: number): string => numberedKey('data', number);

  /**
   * A value starts with the number and the version, as far as they fit, followed by filler from a different offset for
   * every key.
   */
  private valueOf(number: number, version: number): Buffer {
    const value = Buffer.allocUnsafe(this.valueBytes);
    const from = (number * (this.filler.length > this.valueBytes ? 7919 : 1)) % Math.max(1, this.filler.length);
    this.filler.copy(value, this.filler.copy(value, 0, from), 0, from);
    value.write(`${version}/${number}`.padStart(headBytes, '0'), 0, 'latin1');
    return value;
  }

  /** Writes the next version of the keys in [`from`, `to`). Throws if a write fails. */
  async write(client: RingraftClient, from: number, to: number, onWritten: (keys: number) => void): Promise<void> {
    const perPiece = Math.max(1, Math.min(maxKeysPerBatch, Math.floor(maxBytesPerBatch / (this.valueBytes + 64))));
    await inPieces({ count: to - from, perPiece, atOnce: batchesInFlight }, async (begin, end) => {
      const first = from + begin;
      const pairs = Array.from({ length: end - begin }, (_, at) => {
        const number = first + at;
        return [this.keyOf(number), this.valueOf(number, (this.versions[number] ?? 0) + 1)] as const;
      });
      const settled = await client.putMany(bucket, pairs, { timeoutMs: operationTimeoutMs });
      settled.forEach((one, at) => {
        if (!one.ok) throw one.error;
        this.versions[first + at] = (this.versions[first + at] ?? 0) + 1;
      });
      onWritten(pairs.length);
    });
  }

  /** The first version of a key, as a record of an import or export. */
  firstRecordOf(number: number): { readonly key: string; readonly value?: string; readonly valueB64?: string } {
    const [key, value] = [this.keyOf(number), this.valueOf(number, 1)];
    return isUtf8(value) ? { key, value: value.toString() } : { key, valueB64: value.toString('base64') };
  }

  /** Records that the first version of every key was imported. */
  noteImported(): void {
    this.versions.fill(1);
  }

  /** Whether the key must not be written now. */
  isTaken(number: number): boolean {
    return this.unsettled.has(number);
  }

  /** Writes the next version of one key. Throws if that fails. */
  async putOne(client: RingraftClient, number: number, timeoutMs: number): Promise<void> {
    const version = (this.versions[number] ?? 0) + 1;
    this.unsettled.add(number);
    try {
      await client.put(bucket, this.keyOf(number), this.valueOf(number, version), { timeoutMs });
      this.versions[number] = version;
    } catch (error) {
      if (isRingraftError(error) && error.happened === 'unknown') throw error;
      this.unsettled.delete(number);
      throw error;
    }
    this.unsettled.delete(number);
  }

  /** Reads one key and checks that it holds the last acknowledged version or a later one. Throws if the read fails. */
  async getOne(client: RingraftClient, violations: Violations, number: number, timeoutMs: number): Promise<void> {
    const least = this.versions[number] ?? 0;
    const found = await client.get(bucket, this.keyOf(number), { timeoutMs });
    this.check(violations, number, found?.value, least);
  }

  /** Whether the key holds one of the versions it may hold. */
  private holds(number: number, value: Buffer | undefined, least: number): boolean {
    const most = (this.versions[number] ?? 0) + (this.unsettled.has(number) ? 1 : 0);
    for (let version = most; version >= least; version--) {
      if (version === 0 ? value === undefined : value?.equals(this.valueOf(number, version))) return true;
    }
    return false;
  }

  private check(violations: Violations, number: number, value: Buffer | undefined, least: number): boolean {
    if (this.holds(number, value, least)) return true;
    if (++this.wrong > reportedKeys) return false;
    const held = value === undefined ? 'missing' : `holds ${JSON.stringify(value.toString('latin1', 0, headBytes))}`;
    violations.add(`${this.keyOf(number)}: version ${least} was acknowledged before, it is ${held}`);
    return false;
  }

  /** Reads every key and compares it byte for byte. No writes may be in flight. */
  async verify(client: RingraftClient, violations: Violations, onRead: (keys: number) => void): Promise<void> {
    let wrong = 0;
    const check = (number: number, value: Buffer | undefined): void => {
      if (!this.check(violations, number, value, this.versions[number] ?? 0)) wrong++;
    };
    await readBack(client, this.keys, this.keyOf, check, onRead);
    if (wrong > reportedKeys) violations.add(`${wrong} of ${this.keys} keys are lost or wrong`);
  }
}
