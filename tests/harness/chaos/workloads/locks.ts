/**
 * The lock workload. Clients contend for the same few locks. Each is a separate program that sometimes pauses while it
 * holds one. They access the guarded resources with their fencing tokens. Everything is checked at the end
 * (`checkers/locks.ts`).
 */
import { highest } from '../../../../src/base/index.js';
import type { CheckedWorkload, WorkloadReport } from '../../../../src/tools/checker/index.js';
import { checkLocks } from '../checkers/index.js';
import type { ChaosContext } from '../limits.js';
import {
  type ContenderConfig,
  type ContenderHandle,
  type ContenderPorts,
  FencedResource,
  type LockEvent,
  lockBucketTtlMs,
  type ResourceAccess,
} from '../locking/index.js';
import type { LockOperation } from '../operation-kinds.js';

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
export type StartContender = (host: string, config: ContenderConfig, ports: ContenderPorts) => Promise<ContenderHandle>;

export type LockWorkloadDeps = {
  readonly context: ChaosContext;
  readonly startContender: StartContender;
  /** Rounds per second, per client. */
  readonly rate: number;
  readonly nowMs: () => number;
  /** Records a request to the store. */
  readonly record: (operation: LockOperation) => void;
  /** Records any other history entry. */
  readonly recordEvent: (operation: LockOperation) => void;
};

export class LockWorkload implements CheckedWorkload {
  readonly name = 'lock';
  private readonly counts = { ok: 0, failed: 0, unknown: 0 };
  private readonly operations: LockOperation[] = [];
  private readonly resources = new Map<string, FencedResource>();
  private readonly lockNames: readonly string[];
  private contenders: Promise<readonly ContenderHandle[]> = Promise.resolve([]);

  constructor(private readonly deps: LockWorkloadDeps) {
    const { shards } = deps.context;
    this.lockNames = Array.from({ length: lockCount }, (_, index) => shards.keyOnShard(`lock/${index}`, index));
    for (const lock of this.lockNames) this.resources.set(lock, new FencedResource());
  }

  start(): void {
    const { context, startContender, rate: roundsPerSecond } = this.deps;
    const starting = context.callers.map(({ name, host }) => {
      const config = { locks: this.lockNames, seed: context.newRandom().nextU32(), roundsPerSecond };
      return startContender(host, config, this.portsOf(name, host));
    });
    this.contenders = Promise.all(starting);
    // Errors are reported through `stop`.
    this.contenders.catch(() => {});
  }

  private portsOf(client: string, host: string): ContenderPorts {
    const { nowMs, context, record, recordEvent } = this.deps;
    const operationOf = ({
      key,
      ...lockEvent
    }: LockEvent | (Omit<LockEvent, 'call'> & { readonly call: ResourceAccess })): LockOperation => {
      const operation = {
        workload: this.name,
        client,
        host,
        shard: context.shards.shardOf(key),
        key,
        ...lockEvent,
      } as const;
      this.operations.push(operation);
      return operation;
    };
    return {
      nowMs,
      report: (lockEvent) => {
        const operation = operationOf(lockEvent);
        if (lockEvent.call.op !== 'lock') return recordEvent(operation);
        this.counts[lockEvent.outcome.kind === 'ok' ? 'ok' : 'failed']++;
        record(operation);
      },
      accessResource: (lock, access) => {
        const result = (this.resources.get(lock) as FencedResource).access(access);
        const atMs = nowMs();
        const outcome = result.isAccepted
          ? ({ kind: 'ok', revision: 0 } as const)
          : ({ kind: 'refused', revision: 0 } as const);
        recordEvent(
          operationOf({ key: lock, call: { ...access, number: result.number }, startMs: atMs, endMs: atMs, outcome }),
        );
        return result;
      },
      onFailure: (description) => context.report({ workload: this.name, key: '', description, operations: [] }),
    };
  }

  async stop(): Promise<void> {
    await Promise.all((await this.contenders).map((contender) => contender.stop()));
  }

  async finish(): Promise<WorkloadReport> {
    const contenders = await this.contenders;
    await Promise.all(contenders.map((contender) => contender.acquireFinal(this.deps.context.limits.locksMs)));
    await Promise.all(contenders.map((contender) => contender.close()));
    for (const violation of checkLocks(this.operations)) this.deps.context.report(violation);
    return {
      workload: this.name,
      ...this.counts,
      unanswered: [],
      undecided: 0,
      keysJudged: this.lockNames.length,
      operationsJudged: this.operations.length,
      keysReadAgain: this.lockNames.length,
    };
  }

  /**
   * The longest time that a client needed to acquire a lock after the last fault, summed over its attempts. Valid after
   * `finish`.
   */
  get finalWaitMs(): number {
    const waitedMs = new Map<string, number>();
    for (const { call, client, key, startMs, endMs } of this.operations) {
      if (call.op !== 'lock' || call.isLast !== true) continue;
      const clientAndKey = `${client} ${key}`;
      waitedMs.set(clientAndKey, (waitedMs.get(clientAndKey) ?? 0) + endMs - startMs);
    }
    return highest([...waitedMs.values()], 0);
  }

  /** Call this after `finish`. */
  stats(): LockStatistics {
    const countWhere = (predicate: (operation: LockOperation) => boolean): number =>
      this.operations.filter(predicate).length;
    return {
      held: countWhere(({ call }) => call.op === 'hold'),
      outlasted: countWhere(({ call }) => call.op === 'hold' && call.end === 'over'),
      longHolds: countWhere(({ call, startMs, endMs }) => call.op === 'hold' && endMs - startMs > lockBucketTtlMs),
      uses: countWhere(({ call }) => call.op === 'guard'),
      refusedUses: countWhere(({ call, outcome }) => call.op === 'guard' && outcome.kind === 'refused'),
    };
  }
}
