/**
 * Runs a workload in generations. Workers run rounds on the keys of the current generation, and each generation has its
 * own keys.
 *
 * 1. An operation with an unknown outcome may take effect at any later time, but complicates the check of one
 *    generation only. A generation that has been checked is discarded.
 * 2. A generation is checked once a newer one has begun and none of its operations is in flight. If the plan sets
 *    `needsReadBack`, each key is first read, with retries until the read succeeds.
 * 3. A key with no unresolved write at that point is *sealed*: it must have the same value at the end of the run.
 */
import { BackgroundPacer, mapConcurrent, type Random } from '../../base/index.js';
import type { Caller } from './caller.js';
import { checkSealed } from './checkers/responses.js';
import {
  groupByKey,
  type HistoryViolation,
  inCallOrder,
  isAnswered,
  isWrite,
  latestEffectMs,
  mergeRetries,
  type RecordedOperation,
  type SingleKeyCall,
  type WorkloadName,
} from './operation.js';
import {
  type CheckedWorkload,
  RoundPacer,
  retryUntilAnswered,
  startingWith,
  type WorkloadContext,
  type WorkloadReport,
} from './workload.js';

export type KeyGeneration = {
  readonly number: number;
  readonly operations: RecordedOperation[];
  inFlightCount: number;
};

export type KeyCheckResult = { readonly violations: readonly HistoryViolation[]; readonly isUndecided: boolean };

/** The parts that are specific to one workload. */
export type WorkloadPlan = {
  readonly name: WorkloadName;
  readonly generationMs: number;
  /** Rounds per second, per worker. */
  readonly rate: number;
  readonly workersPerClient: number;
  readonly needsReadBack: boolean;
  runRound(worker: RoundWorker, generation: KeyGeneration): Promise<void>;
  /**
   * Checks all operations on one key, including the read-back. `isFinal` means that there is no later chance to decide.
   */
  check(operations: readonly RecordedOperation[], isFinal: boolean): KeyCheckResult;
};

/** The calls and state available to a round. */
export type RoundWorker = {
  /** The worker's index, counted from 0 across all clients. */
  readonly number: number;
  readonly random: Random;
  readonly client: string;
  /** Makes one call through the worker's own client. */
  call(key: string, call: SingleKeyCall, timeoutMs?: number): Promise<RecordedOperation>;
  /** Makes one call through a client on another host. */
  callFromOtherHost(key: string, call: SingleKeyCall): Promise<RecordedOperation>;
  /** Retries the call, which must have a request id, through all clients in turn until it gets a definite response. */
  callUntilAnswered(key: string, call: SingleKeyCall): Promise<RecordedOperation>;
};

const readBackConcurrency = 8;
const finalReadConcurrency = 32;

export class RotatingWorkload implements CheckedWorkload {
  readonly name: WorkloadName;
  private readonly counts = { ok: 0, failed: 0, unknown: 0 };
  private readonly checked = { keys: 0, operations: 0, readAgain: 0 };
  private readonly unanswered: string[] = [];
  private readonly sealedReads: RecordedOperation[] = [];
  /** The key histories that could not be decided within the small search budget during the run. */
  private readonly undecidedHistories: (readonly RecordedOperation[])[] = [];
  private readonly openGenerations: KeyGeneration[] = [];
  private readonly workers: Promise<void>[] = [];
  private checkQueue: Promise<void> = Promise.resolve();
  private readonly startedMs: number;
  /** The client that answered the last read-back. The next one begins with it, and so avoids a client that is cut off. */
  private lastReader: Caller | undefined;
  /** A read-back has failed past the deadline. The others are skipped, because each would wait for its timeout. */
  private hasGivenUpReading = false;
  private isRunning = true;
  private deadlineMs = Number.POSITIVE_INFINITY;

  constructor(
    private readonly plan: WorkloadPlan,
    private readonly context: WorkloadContext,
  ) {
    this.name = plan.name;
    this.startedMs = context.clock.nowMs();
  }

  start(): void {
    for (const caller of this.context.callers) {
      for (let index = 0; index < this.plan.workersPerClient; index++)
        this.workers.push(this.runWorker(caller, this.workers.length));
    }
  }

  async stop(): Promise<void> {
    this.isRunning = false;
    this.deadlineMs = this.context.clock.nowMs() + this.context.limits.readBackMs;
    await Promise.all(this.workers);
  }

  async finish(verifiers: readonly Caller[]): Promise<WorkloadReport> {
    for (const generation of this.openGenerations.splice(0)) this.enqueueCheck(generation, verifiers);
    await this.checkQueue;
    await mapConcurrent(this.sealedReads, finalReadConcurrency, (sealedRead) => this.readAgain(sealedRead, verifiers));
    let undecided = 0;
    for (const operations of this.undecidedHistories) if (this.checkKey(operations, true)) undecided++;
    return {
      workload: this.name,
      ...this.counts,
      keysJudged: this.checked.keys,
      operationsJudged: this.checked.operations,
      keysReadAgain: this.checked.readAgain,
      undecided,
      unanswered: this.unanswered,
    };
  }

  private async runWorker(caller: Caller, number: number): Promise<void> {
    const { clock, newRandom, waitUntilWritable } = this.context;
    const random = newRandom();
    const pacer = new RoundPacer(clock, random, this.plan.rate);
    for (;;) {
      await pacer.waitForTurn();
      await waitUntilWritable();
      if (!this.isRunning) return;
      const generation = this.currentGeneration();
      generation.inFlightCount++;
      await this.plan.runRound(this.workerOf(caller, number, random, generation), generation);
      generation.inFlightCount--;
      this.checkFinishedGenerations();
    }
  }

  private workerOf(caller: Caller, number: number, random: Random, generation: KeyGeneration): RoundWorker {
    const { callers, clock } = this.context;
    const callThrough = async (
      via: Caller,
      key: string,
      call: SingleKeyCall,
      timeoutMs = this.context.timeoutMs,
    ): Promise<RecordedOperation> => {
      const operation = await via.call(this.name, key, call, timeoutMs);
      this.countOutcome(operation);
      generation.operations.push(operation);
      return operation;
    };
    const otherHostCallers = callers.filter(({ host }) => host !== caller.host);
    const remoteCallers = otherHostCallers.length > 0 ? otherHostCallers : callers;
    return {
      number,
      random,
      client: caller.name,
      call: (key, call, timeoutMs) => callThrough(caller, key, call, timeoutMs),
      callFromOtherHost: (key, call) =>
        callThrough(remoteCallers[random.nextU32() % remoteCallers.length] as Caller, key, call),
      callUntilAnswered: async (key, call) => {
        const operation = await retryUntilAnswered(
          clock,
          startingWith(caller, callers),
          (via) => callThrough(via, key, call),
          () => this.hasTimedOut(),
        );
        if (!isAnswered(operation)) this.unanswered.push(`${this.name}: ${call.op} on ${key}`);
        return operation;
      },
    };
  }

  private hasTimedOut(): boolean {
    return this.context.clock.nowMs() >= this.deadlineMs;
  }

  private countOutcome({ outcome: { kind } }: RecordedOperation): void {
    this.counts[kind === 'refused' ? 'ok' : kind]++;
  }

  private currentGeneration(): KeyGeneration {
    const number = Math.floor((this.context.clock.nowMs() - this.startedMs) / this.plan.generationMs);
    let latest = this.openGenerations.at(-1);
    if (latest === undefined || latest.number < number) {
      latest = { number, operations: [], inFlightCount: 0 };
      this.openGenerations.push(latest);
    }
    return latest;
  }

  private checkFinishedGenerations(): void {
    const finished = this.openGenerations.filter(
      (generation) => generation.inFlightCount === 0 && generation !== this.openGenerations.at(-1),
    );
    for (const generation of finished) {
      this.openGenerations.splice(this.openGenerations.indexOf(generation), 1);
      this.enqueueCheck(generation, this.context.callers);
    }
  }

  private enqueueCheck(generation: KeyGeneration, callers: readonly Caller[]): void {
    this.checkQueue = this.checkQueue.then(() => this.checkGeneration(generation, callers));
  }

  private async checkGeneration({ operations }: KeyGeneration, callers: readonly Caller[]): Promise<void> {
    const { clock } = this.context;
    const keys = groupByKey(operations);
    const readKeys = new Set<string>();
    if (this.plan.needsReadBack) {
      await mapConcurrent([...keys.keys()], readBackConcurrency, async (key) => {
        const read = await this.readUntilAnswered(key, callers);
        if (read === undefined) return;
        (keys.get(key) as RecordedOperation[]).push(read);
        readKeys.add(key);
      });
    }
    const pacer = new BackgroundPacer(clock);
    for (const [key, keyOperations] of keys) {
      if (this.checkKey(keyOperations, false)) this.undecidedHistories.push(keyOperations);
      else if (readKeys.has(key)) this.seal(keyOperations);
      await pacer.pace();
    }
  }

  /** Returns undefined if the key could not be read. */
  private async readUntilAnswered(key: string, callers: readonly Caller[]): Promise<RecordedOperation | undefined> {
    const { clock, timeoutMs } = this.context;
    if (!this.hasGivenUpReading) {
      const read = await retryUntilAnswered(
        clock,
        startingWith(this.lastReader, callers),
        (caller) => caller.call(this.name, key, { op: 'get', level: 'linearizable' }, timeoutMs),
        () => this.hasTimedOut(),
      );
      this.countOutcome(read);
      if (isAnswered(read)) {
        this.lastReader = callers.find(({ name }) => name === read.client);
        return read;
      }
      this.hasGivenUpReading = this.hasTimedOut();
    }
    this.unanswered.push(`${this.name}: read of ${key}`);
    return undefined;
  }

  /** Checks one key's history. Returns true if it is undecided. */
  private checkKey(operations: readonly RecordedOperation[], isFinal: boolean): boolean {
    const { violations, isUndecided } = this.plan.check(inCallOrder(operations), isFinal);
    if (isUndecided) return true;
    this.checked.keys++;
    this.checked.operations += operations.length;
    for (const violation of violations) this.context.report(violation);
    return false;
  }

  /** The last operation is the read-back. */
  private seal(operations: readonly RecordedOperation[]): void {
    const read = operations.at(-1) as RecordedOperation;
    const hasUnresolvedWrite = mergeRetries(operations.filter(isWrite)).some(
      (write) => latestEffectMs(write) >= read.startMs,
    );
    if (!hasUnresolvedWrite) this.sealedReads.push(read);
  }

  private async readAgain(sealedRead: RecordedOperation, verifiers: readonly Caller[]): Promise<void> {
    const laterRead = await this.readUntilAnswered(sealedRead.key, verifiers);
    if (laterRead === undefined) return;
    this.checked.readAgain++;
    for (const violation of checkSealed(sealedRead, laterRead)) this.context.report(violation);
  }
}
