/**
 * The load of a crash run, and its invariants. It records every write that it sent.
 *
 * There are two kinds of keys:
 * - A chain has one writer. Every write carries the next sequence number and is conditional on the last known revision,
 *   so a write of unknown outcome cannot take effect after a later one was acknowledged.
 * - A single is written once, without a condition, so a lost write is not masked by the next one.
 *
 * Invariants, checked at every response and again at the end:
 * 1. A read that began after sequence n was acknowledged or seen returns n or a later one: nothing acknowledged is
 *    lost, and what was seen does not vanish.
 * 2. A value is, byte for byte, one that was written to that key and not refused (`happened: no`).
 * 3. A chain's write conflicts only when an earlier one of unknown outcome may have taken effect: no retry applies
 *    twice.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { isRingraftError, messageOf, type Random, randomBetween } from '../../../src/base/index.js';
import type { DirectClient } from '../../../src/client/direct/index.js';
import type { GetResult } from '../../../src/protocol/calls/index.js';
import { valueFor } from './values.js';
import type { ViolationLog } from './violations.js';

const bucket = 'default';
/** The backoff after a refusal, which lets the cluster recover. */
const backoffMs = 25;
const keysPerRead = 200;
const singleSequence = 1;

type Chain = {
  readonly key: string;
  /** The last sequence number sent. */
  lastSentSequence: number;
  /** The refused sequence numbers, which no read may return. */
  readonly refusedSequences: Set<number>;
  /** The highest sequence number acknowledged or seen. No later read may return an older one. */
  minSequence: number;
  revision: number | undefined;
  /** The key's value is unknown, and must be read before the next write. */
  isUncertain: boolean;
  /** A write of unknown outcome was sent since the last acknowledged one. */
  mayConflict: boolean;
};

type SingleState = 'sent' | 'there' | 'refused';

export type LoadShape = {
  readonly chains: number;
  readonly hotChains: number;
  readonly singleWriters: number;
  readonly readers: number;
};

export class CrashLoad {
  readonly totals = { acknowledged: 0, unknown: 0, failed: 0, conflicts: 0, reads: 0 };
  longestGapMs = 0;
  private readonly chains: Chain[] = [];
  private readonly singles = new Map<string, SingleState>();
  private readonly singleKeys: string[] = [];
  private readonly workers: Promise<void>[] = [];
  private isRunning = true;
  private lastSuccessMs = performance.now();

  constructor(
    private readonly random: Random,
    private readonly violations: ViolationLog,
  ) {}

  /** Starts writers and readers on one client. */
  start(client: DirectClient, name: string, shape: LoadShape): void {
    for (let index = 0; index < shape.chains + shape.hotChains; index++) {
      const kind = index < shape.hotChains ? 'hot' : 'chain';
      const chain: Chain = {
        key: `${kind}/${name}/${index}`,
        lastSentSequence: 0,
        refusedSequences: new Set(),
        minSequence: 0,
        revision: undefined,
        isUncertain: false,
        mayConflict: false,
      };
      this.chains.push(chain);
      this.workers.push(this.runLoop(() => this.writeChain(client, chain)));
    }
    for (let index = 0; index < shape.singleWriters; index++) {
      let nextNumber = 0;
      this.workers.push(this.runLoop(() => this.writeSingle(client, `single/${name}/${index}/${nextNumber++}`)));
    }
    for (let index = 0; index < shape.readers; index++)
      this.workers.push(this.runLoop(() => this.readRandomKey(client)));
  }

  async stop(): Promise<void> {
    this.isRunning = false;
    await Promise.all(this.workers);
  }

  get keyCount(): number {
    return this.chains.length + this.singles.size;
  }

  /** Runs `step` until stopped. A step that returns false is followed by a pause. */
  private async runLoop(step: () => Promise<boolean>): Promise<void> {
    while (this.isRunning) {
      try {
        if (!(await step())) await sleep(backoffMs);
      } catch (error) {
        this.violations.add(`a client threw an unexpected error: ${messageOf(error)}`);
        return;
      }
    }
  }

  private recordAcknowledged(): void {
    const nowMs = performance.now();
    this.longestGapMs = Math.max(this.longestGapMs, nowMs - this.lastSuccessMs);
    this.lastSuccessMs = nowMs;
    this.totals.acknowledged++;
  }

  /** Counts a failed write, and returns whether it may have happened. */
  private recordFailure(error: unknown): 'no' | 'unknown' {
    if (!isRingraftError(error)) throw error;
    if (error.happened === 'unknown') this.totals.unknown++;
    else this.totals.failed++;
    return error.happened;
  }

  private async writeChain(client: DirectClient, chain: Chain): Promise<boolean> {
    if (chain.isUncertain && !(await this.refreshChain(client, chain))) return false;
    const sequence = ++chain.lastSentSequence;
    const condition = chain.revision === undefined ? { ifAbsent: true } : { ifRevision: chain.revision };
    try {
      const { revision } = await client.put(bucket, chain.key, valueFor(chain.key, sequence), condition);
      Object.assign(chain, { revision, minSequence: Math.max(chain.minSequence, sequence), mayConflict: false });
      this.recordAcknowledged();
      return true;
    } catch (error) {
      chain.isUncertain = true;
      if (isRingraftError(error, 'CONFLICT')) {
        chain.refusedSequences.add(sequence);
        this.totals.conflicts++;
        if (!chain.mayConflict) this.violations.add(`${chain.key}: write ${sequence} conflicts and nobody else wrote`);
      } else if (this.recordFailure(error) === 'unknown') chain.mayConflict = true;
      else chain.refusedSequences.add(sequence);
      return false;
    }
  }

  /** Reads the chain's current value. */
  private async refreshChain(client: DirectClient, chain: Chain): Promise<boolean> {
    const { minSequence } = chain;
    try {
      const readResult = await client.get(bucket, chain.key);
      this.checkChain(chain, minSequence, readResult);
      Object.assign(chain, { revision: readResult?.revision, isUncertain: false });
      return true;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      return false;
    }
  }

  private async writeSingle(client: DirectClient, key: string): Promise<boolean> {
    this.singles.set(key, 'sent');
    try {
      await client.put(bucket, key, valueFor(key, singleSequence));
      this.singles.set(key, 'there');
      this.singleKeys.push(key);
      this.recordAcknowledged();
      return true;
    } catch (error) {
      if (this.recordFailure(error) === 'no') this.singles.set(key, 'refused');
      else this.singleKeys.push(key);
      return false;
    }
  }

  /** One read of a random chain or of a random single. */
  private async readRandomKey(client: DirectClient): Promise<boolean> {
    const isChainRead = randomBetween(this.random, 0, 1) === 0 || this.singleKeys.length === 0;
    const maxIndex = (isChainRead ? this.chains.length : this.singleKeys.length) - 1;
    const index = randomBetween(this.random, 0, maxIndex);
    try {
      if (isChainRead) {
        const chain = this.chains[index] as Chain;
        const { minSequence } = chain;
        this.checkChain(chain, minSequence, await client.get(bucket, chain.key));
      } else {
        const key = this.singleKeys[index] as string;
        const previousState = this.singles.get(key);
        this.checkSingle(key, previousState, await client.get(bucket, key));
      }
      this.totals.reads++;
      return true;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      return false;
    }
  }

  private checkChain(chain: Chain, minSequence: number, readResult: GetResult | undefined): void {
    const { key, lastSentSequence, refusedSequences } = chain;
    if (readResult === undefined) {
      if (minSequence > 0) this.violations.add(`${key}: gone, ${minSequence} was there`);
      return;
    }
    const sequence = Number(readResult.value.subarray(0, 12).toString('latin1'));
    if (!(sequence >= 1 && sequence <= lastSentSequence) || !readResult.value.equals(valueFor(key, sequence))) {
      this.violations.add(`${key}: holds what nobody wrote (${readResult.value.subarray(0, 60).toString('latin1')})`);
    } else if (sequence < minSequence) this.violations.add(`${key}: went back from ${minSequence} to ${sequence}`);
    else if (refusedSequences.has(sequence)) this.violations.add(`${key}: holds ${sequence}, which was refused`);
    else chain.minSequence = Math.max(chain.minSequence, sequence);
  }

  private checkSingle(
    key: string,
    previousState: SingleState | undefined,
    readResult: { readonly value: Buffer } | undefined,
  ): void {
    if (previousState === undefined) this.violations.add(`${key}: nobody wrote that key`);
    else if (readResult === undefined) {
      if (previousState === 'there') this.violations.add(`${key}: lost`);
    } else if (!readResult.value.equals(valueFor(key, singleSequence))) {
      this.violations.add(`${key}: holds what nobody wrote`);
    } else if (previousState === 'refused') this.violations.add(`${key}: is there, the write was refused`);
    else this.singles.set(key, 'there');
  }

  /**
   * Reads every key once the load has stopped, then scans for keys that were never written. Returns the number of
   * verified keys.
   */
  async verify(client: DirectClient): Promise<number> {
    const chains = new Map(this.chains.map((chain) => [chain.key, chain]));
    const keys = [...chains.keys(), ...this.singles.keys()];
    for (let index = 0; index < keys.length; index += keysPerRead) {
      const chunk = keys.slice(index, index + keysPerRead);
      const results = await client.getMany(bucket, chunk);
      for (const [position, key] of chunk.entries()) {
        const outcome = results[position];
        if (outcome?.ok !== true) throw new Error(`${key} cannot be read: ${String(outcome?.error)}`);
        const chain = chains.get(key);
        if (chain === undefined) this.checkSingle(key, this.singles.get(key), outcome.result);
        else this.checkChain(chain, chain.minSequence, outcome.result);
      }
    }
    let scannedCount = 0;
    for await (const { key } of client.scan(bucket, { keysOnly: true })) {
      const name = key.toString('latin1');
      if (!chains.has(name) && !this.singles.has(name)) this.violations.add(`${name}: nobody wrote that key`);
      scannedCount++;
    }
    const presentCount =
      this.chains.filter(({ minSequence }) => minSequence > 0).length +
      [...this.singles.values()].filter((state) => state === 'there').length;
    if (scannedCount !== presentCount)
      this.violations.add(`a scan finds ${scannedCount} keys, reads find ${presentCount}`);
    return keys.length;
  }
}
