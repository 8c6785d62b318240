/**
 * Clients that get, put, delete and compare-and-swap the same few keys. Their history is checked for linearizability.
 *
 * Invariants:
 * 1. Keys are used for a few seconds and then never again. So an operation of unknown outcome, which may take effect at
 *    any later time, slows only the check of a short history.
 * 2. A history is checked once none of its operations is in flight.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { isRingraftError, messageOf, type Random, randomBetween } from '../../../../src/base/index.js';
import type { DirectClient } from '../../../../src/client/direct/index.js';
import {
  checkHistory,
  type OperationInput,
  type OperationOutput,
  type OperationRecord,
} from '../../../../src/tools/linearizability/index.js';
import type { ViolationLog } from '../../crash/violations.js';
import { bucket } from '../runner/program.js';

const generationMs = 4000;
const keysPerGeneration = 6;
const maxThinkMs = 25;
const maxShownOperations = 12;

type Generation = { readonly number: number; readonly records: OperationRecord[]; inFlightCount: number };

export class ChurnHistory {
  readonly totals = { ok: 0, refused: 0, failed: 0, unknown: 0 };
  /** Errors by code. */
  readonly codes: Record<string, number> = {};
  readonly checked = { histories: 0, operations: 0, undecided: 0 };
  longestMs = 0;
  private readonly openGenerations: Generation[] = [];
  private readonly workers: Promise<void>[] = [];
  private readonly startedMs = performance.now();
  private valueCount = 0;
  private isRunning = true;

  constructor(
    private readonly random: Random,
    private readonly timeoutMs: number,
    private readonly violations: ViolationLog,
  ) {}

  /** Starts workers on one client. */
  start(client: DirectClient, workers: number): void {
    for (let index = 0; index < workers; index++) this.workers.push(this.runWorker(client, this.workers.length));
  }

  /** Stops the workers and checks the remaining histories. */
  async stop(): Promise<void> {
    this.isRunning = false;
    await Promise.all(this.workers);
    for (const generation of this.openGenerations.splice(0)) this.check(generation);
  }

  private async runWorker(client: DirectClient, worker: number): Promise<void> {
    while (this.isRunning) {
      const generation = this.currentGeneration();
      generation.inFlightCount++;
      await this.runOperation(client, worker, generation);
      generation.inFlightCount--;
      this.checkFinished();
      await sleep(randomBetween(this.random, 0, maxThinkMs));
    }
  }

  private currentGeneration(): Generation {
    const number = Math.floor((performance.now() - this.startedMs) / generationMs);
    let latest = this.openGenerations.at(-1);
    if (latest === undefined || latest.number < number) {
      latest = { number, records: [], inFlightCount: 0 };
      this.openGenerations.push(latest);
    }
    return latest;
  }

  private async runOperation(client: DirectClient, worker: number, { number, records }: Generation): Promise<void> {
    const key = `history/${number}/${randomBetween(this.random, 0, keysPerGeneration - 1)}`;
    const input = this.drawInput(key, records);
    const invoked = performance.now();
    const output = await this.outcomeOf(client, key, input);
    const elapsedMs = performance.now() - invoked;
    if (output === undefined) return;
    const completed = output.kind === 'unknown' ? Number.POSITIVE_INFINITY : invoked + elapsedMs;
    if (output.kind !== 'unknown') this.longestMs = Math.max(this.longestMs, elapsedMs);
    records.push({ client: worker, invoked, completed, key, input, output });
  }

  /** A compare-and-swap expects the last value seen of the key, which is often right and often stale. */
  private drawInput(key: string, records: readonly OperationRecord[]): OperationInput {
    const roll = randomBetween(this.random, 1, 100);
    if (roll <= 35) return { op: 'get' };
    if (roll <= 45) return { op: 'delete' };
    const value = `v${++this.valueCount}`;
    if (roll <= 70) return { op: 'put', value };
    const lastOk = records.findLast((record) => record.key === key && record.output.kind === 'ok');
    return { op: 'cas', expected: lastOk === undefined ? null : valueAfter(lastOk), value };
  }

  /** Returns undefined if the operation certainly did not happen. */
  private async outcomeOf(
    client: DirectClient,
    key: string,
    input: OperationInput,
  ): Promise<OperationOutput | undefined> {
    try {
      const output = await perform(client, key, input, this.timeoutMs);
      this.totals.ok++;
      return output;
    } catch (error) {
      if (isRingraftError(error, 'CONFLICT') && input.op === 'cas') {
        this.totals.refused++;
        return { kind: 'refused' };
      }
      if (!isRingraftError(error)) {
        this.violations.add(`a client threw an unexpected error: ${messageOf(error)}`);
        return { kind: 'unknown' };
      }
      if (error.code === 'CLOSED') return undefined;
      this.codes[error.code] = (this.codes[error.code] ?? 0) + 1;
      this.totals[error.happened === 'unknown' ? 'unknown' : 'failed']++;
      return error.happened === 'unknown' && input.op !== 'get' ? { kind: 'unknown' } : undefined;
    }
  }

  private checkFinished(): void {
    const [oldest] = this.openGenerations;
    if (oldest === undefined || oldest.inFlightCount > 0 || oldest === this.openGenerations.at(-1)) return;
    this.openGenerations.shift();
    this.check(oldest);
  }

  private check({ records }: Generation): void {
    const result = checkHistory(records);
    this.checked.histories++;
    this.checked.operations += records.length;
    if (result.ok === 'unknown') this.checked.undecided++;
    if (result.ok !== false) return;
    const operationLines = result.operations.slice(0, maxShownOperations).map((operation) => JSON.stringify(operation));
    this.violations.add(`${result.key} is not linearizable:\n${operationLines.join('\n')}`);
  }
}

const valueAfter = ({ input, output }: OperationRecord): string | null => {
  if (input.op === 'put' || input.op === 'cas') return input.value;
  return input.op === 'get' && output.kind === 'ok' ? (output.value ?? null) : null;
};

async function perform(
  client: DirectClient,
  key: string,
  input: OperationInput,
  timeoutMs: number,
): Promise<OperationOutput> {
  switch (input.op) {
    case 'get': {
      const found = await client.get(bucket, key, { timeoutMs });
      return { kind: 'ok', value: found?.value.toString() ?? null };
    }
    case 'put':
      await client.put(bucket, key, input.value, { timeoutMs });
      return { kind: 'ok' };
    case 'delete':
      return { kind: 'ok', found: (await client.delete(bucket, key, { timeoutMs })).found };
    default: {
      const { expected, value } = input;
      const condition = expected === null ? { ifAbsent: true } : { ifValue: Buffer.from(expected) };
      await client.put(bucket, key, value, { ...condition, timeoutMs });
      return { kind: 'ok' };
    }
  }
}
