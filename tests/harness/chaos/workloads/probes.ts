/**
 * Availability probes: small writes, and reads at every level, from every host to every shard, at a fixed rate and with
 * a short timeout. Probes do not wait for each other, so an unavailable shard does not hide the others.
 *
 * A client's calls on one key would wait for each other. So each host writes keys of its own, and takes a further key while
 * one has a call in flight. It reads the keys of all hosts.
 */
import type { Random } from '../../../../src/base/index.js';
import {
  type Caller,
  type CheckedWorkload,
  groupByKey,
  pick,
  type RecordedOperation,
  type SingleKeyCall,
  type WorkloadContext,
  type WorkloadReport,
} from '../../../../src/tools/checker/index.js';
import { checkFreshness } from '../checkers/index.js';
import { startOpenLoop } from '../open-loop.js';

export type ProbeRates = {
  /** The rate at which each host writes to each shard. */
  readonly writesPerSecond: number;
  /** The rate at which each host reads at each level, rotating through the shards. */
  readonly readsPerSecond: number;
};

const probeLevels = ['linearizable', 'lease', 'quorum', 'one'] as const;
const generationMs = 10_000;

type Generation = { readonly number: number; operations: RecordedOperation[]; inFlightCount: number };

export class ProbeWorkload implements CheckedWorkload {
  readonly name = 'probe';
  private readonly counts = { ok: 0, failed: 0, unknown: 0 };
  private readonly checked = { keys: 0, operations: 0 };
  private readonly inFlight = new Set<Promise<void>>();
  /** The keys on which the host that writes them has a call in flight. */
  private readonly busyKeys = new Set<string>();
  private generations: Generation[] = [];
  private readonly startedMs: number;
  private isRunning = true;
  private valueCount = 0;

  constructor(
    private readonly context: WorkloadContext,
    private readonly rates: ProbeRates,
    private readonly timeoutMs: number,
  ) {
    this.startedMs = context.clock.nowMs();
  }

  start(): void {
    const { shards, callers, newRandom } = this.context;
    const callerByHost = new Map([...callers].reverse().map((caller) => [caller.host, caller]));
    const random = newRandom();
    for (const caller of callerByHost.values()) {
      for (const shardIndex of shards.ids.keys()) {
        this.startLoop(this.rates.writesPerSecond, random, () =>
          this.sendProbe(caller, caller.host, shardIndex, { op: 'put', value: String(++this.valueCount) }),
        );
      }
      for (const level of probeLevels) {
        let shardIndex = shards.randomIndex(random);
        this.startLoop(this.rates.readsPerSecond, random, () =>
          this.sendProbe(caller, pick(random, [...callerByHost.keys()]), shardIndex++, { op: 'get', level }),
        );
      }
    }
  }

  private startLoop(perSecond: number, random: Random, action: () => void): void {
    startOpenLoop(this.context.clock, random, perSecond, () => this.isRunning, action);
  }

  /** `owner` is the host that writes the key. */
  private sendProbe(caller: Caller, owner: string, shardIndex: number, call: SingleKeyCall): void {
    const generation = this.currentGeneration();
    const keyInSlot = (slot: number): string =>
      this.context.shards.keyOnShard(`probe/${generation.number}/${owner}/${slot}`, shardIndex);
    const isOwnKey = owner === caller.host;
    let key = keyInSlot(0);
    for (let slot = 1; isOwnKey && this.busyKeys.has(key); slot++) key = keyInSlot(slot);
    if (isOwnKey) this.busyKeys.add(key);
    generation.inFlightCount++;
    const probe = caller
      .call(this.name, key, call, this.timeoutMs)
      .then((operation) => {
        this.counts[operation.outcome.kind === 'refused' ? 'ok' : operation.outcome.kind]++;
        generation.operations.push(operation);
        generation.inFlightCount--;
        if (isOwnKey) this.busyKeys.delete(key);
      })
      .finally(() => this.inFlight.delete(probe));
    this.inFlight.add(probe);
  }

  private currentGeneration(): Generation {
    const number = Math.floor((this.context.clock.nowMs() - this.startedMs) / generationMs);
    let latest = this.generations.at(-1);
    if (latest === undefined || latest.number < number) {
      latest = { number, operations: [], inFlightCount: 0 };
      this.generations.push(latest);
      // A generation is checked only when nothing is in flight. Otherwise a read of a pending write would look like a
      // violation.
      while (this.generations.length > 2 && this.generations[0]?.inFlightCount === 0) {
        this.checkGeneration(this.generations.shift() as Generation);
      }
    }
    return latest;
  }

  private checkGeneration({ operations }: Generation): void {
    for (const keyOperations of groupByKey(operations).values()) {
      this.checked.keys++;
      this.checked.operations += keyOperations.length;
      for (const violation of checkFreshness(keyOperations)) this.context.report(violation);
    }
  }

  async stop(): Promise<void> {
    this.isRunning = false;
    await Promise.all(this.inFlight);
  }

  async finish(): Promise<WorkloadReport> {
    for (const generation of this.generations.splice(0)) this.checkGeneration(generation);
    return {
      workload: this.name,
      ...this.counts,
      keysJudged: this.checked.keys,
      operationsJudged: this.checked.operations,
      keysReadAgain: 0,
      undecided: 0,
      unanswered: [],
    };
  }
}
