/**
 * The lock workload. Clients contend for the same few locks. Each is a separate program that sometimes pauses while it
 * holds one. They access the guarded resources with their fencing tokens. Everything is checked at the end
 * (`judges/locks.ts`).
 */
import { highest } from '../../../../src/base/index.js';
import { judgeLocks } from '../judges/index.js';
import {
  type ContenderPorts,
  type ContenderWork,
  type Contending,
  GuardedFile,
  type LockEvent,
  lockBucketTtlMs,
  type Use,
} from '../locking/index.js';
import type { LockOperation } from '../operation.js';
import type { Workload, WorkloadContext, WorkloadReport } from '../workload.js';

const lockCount = 2;

export type LockStatistics = {
  readonly held: number;
  /** The number of holds that lasted until the lease expired. */
  readonly outlasted: number;
  /** The number of holds that lasted longer than the bucket's TTL with `--bucket-limits`. */
  readonly longHolds: number;
  readonly uses: number;
  /** The number of accesses that were rejected because the holder had been replaced. */
  readonly refusedUses: number;
};

/** Starts a contender on that host. */
export type Contend = (host: string, work: ContenderWork, ports: ContenderPorts) => Promise<Contending>;

export type LocksParts = {
  readonly ground: WorkloadContext;
  readonly contend: Contend;
  /** Rounds per second, per client. */
  readonly rate: number;
  readonly nowMs: () => number;
  /** Records a request to the store. */
  readonly record: (operation: LockOperation) => void;
  /** Records any other history entry. */
  readonly note: (operation: LockOperation) => void;
};

export class Locks implements Workload {
  readonly name = 'lock';
  private readonly counts = { ok: 0, failed: 0, unknown: 0 };
  private readonly operations: LockOperation[] = [];
  private readonly files = new Map<string, GuardedFile>();
  private readonly locks: readonly string[];
  private contending: Promise<readonly Contending[]> = Promise.resolve([]);

  constructor(private readonly parts: LocksParts) {
    const { shards } = parts.ground;
    this.locks = Array.from({ length: lockCount }, (_, at) => shards.key(`lock/${at}`, at));
    for (const lock of this.locks) this.files.set(lock, new GuardedFile());
  }

  start(): void {
    const { ground, contend, rate: perSecond } = this.parts;
    const begun = ground.callers.map(({ name, host }) => {
      const work = { locks: this.locks, seed: ground.newRandom().nextU32(), perSecond };
      return contend(host, work, this.portsOf(name, host));
    });
    this.contending = Promise.all(begun);
    // Errors are reported through `stop`.
    this.contending.catch(() => {});
  }

  private portsOf(client: string, host: string): ContenderPorts {
    const { nowMs, ground, record, note } = this.parts;
    const operationOf = ({
      key,
      ...deed
    }: LockEvent | (Omit<LockEvent, 'call'> & { readonly call: Use })): LockOperation => {
      const operation = { workload: this.name, client, host, shard: ground.shards.of(key), key, ...deed } as const;
      this.operations.push(operation);
      return operation;
    };
    return {
      nowMs,
      tell: (deed) => {
        const operation = operationOf(deed);
        if (deed.call.op !== 'lock') return note(operation);
        this.counts[deed.outcome.kind === 'ok' ? 'ok' : 'failed']++;
        record(operation);
      },
      use: (lock, use) => {
        const answer = (this.files.get(lock) as GuardedFile).use(use);
        const atMs = nowMs();
        const outcome = answer.isAccepted
          ? ({ kind: 'ok', revision: 0 } as const)
          : ({ kind: 'refused', revision: 0 } as const);
        note(operationOf({ key: lock, call: { ...use, number: answer.number }, startMs: atMs, endMs: atMs, outcome }));
        return answer;
      },
      onFailure: (what) => ground.report({ workload: this.name, key: '', what, operations: [] }),
    };
  }

  async stop(): Promise<void> {
    await Promise.all((await this.contending).map((one) => one.stop()));
  }

  async finish(): Promise<WorkloadReport> {
    const contending = await this.contending;
    await Promise.all(contending.map((one) => one.takeLast(this.parts.ground.limits.locksMs)));
    await Promise.all(contending.map((one) => one.close()));
    for (const violation of judgeLocks(this.operations)) this.parts.ground.report(violation);
    return {
      workload: this.name,
      ...this.counts,
      unanswered: [],
      undecided: 0,
      keysJudged: this.locks.length,
      operationsJudged: this.operations.length,
      keysReadAgain: this.locks.length,
    };
  }

  /**
   * The longest time that a client needed to acquire a lock after the last fault, summed over its attempts. Valid after
   * `finish`.
   */
  get lastWaitMs(): number {
    const waitedMs = new Map<string, number>();
    for (const { call, client, key, startMs, endMs } of this.operations) {
      if (call.op !== 'lock' || call.isLast !== true) continue;
      const pair = `${client} ${key}`;
      waitedMs.set(pair, (waitedMs.get(pair) ?? 0) + endMs - startMs);
    }
    return highest([...waitedMs.values()], 0);
  }

  /** Call this after `finish`. */
  figures(): LockStatistics {
    const numberOf = (is: (operation: LockOperation) => boolean): number => this.operations.filter(is).length;
    return {
      held: numberOf(({ call }) => call.op === 'hold'),
      outlasted: numberOf(({ call }) => call.op === 'hold' && call.end === 'over'),
      longHolds: numberOf(({ call, startMs, endMs }) => call.op === 'hold' && endMs - startMs > lockBucketTtlMs),
      uses: numberOf(({ call }) => call.op === 'guard'),
      refusedUses: numberOf(({ call, outcome }) => call.op === 'guard' && outcome.kind === 'refused'),
    };
  }
}
