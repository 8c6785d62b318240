/**
 * Availability probes: small writes, and reads at every level, from every host to every shard, at a fixed rate and with
 * a short timeout. Probes do not wait for each other, so an unavailable shard does not hide the others.
 *
 * A client's calls on one key would wait for each other. So each host writes keys of its own, and takes a further key while
 * one has a call in flight. It reads the keys of all hosts.
 */
import type { Random } from '../../../../src/base/index.js';
import type { Caller } from '../caller.js';
import { judgeFreshness } from '../judges/index.js';
import { beat } from '../open-loop.js';
import { byKey, type Call, type Operation } from '../operation.js';
import { pick, type Workload, type WorkloadContext, type WorkloadReport } from '../workload.js';

export type ProbeRates = {
  /** The rate at which each host writes to each shard. */
  readonly writesPerSecond: number;
  /** The rate at which each host reads at each level, rotating through the shards. */
  readonly readsPerSecond: number;
};

export const probeLevels = ['linearizable', 'lease', 'quorum', 'one'] as const;
const generationMs = 10_000;

type Generation = { readonly number: number; operations: Operation[]; underWay: number };

export class Probes implements Workload {
  readonly name = 'probe';
  private readonly counts = { ok: 0, failed: 0, unknown: 0 };
  private readonly judged = { keys: 0, operations: 0 };
  private readonly inFlight = new Set<Promise<void>>();
  /** The keys on which the host that writes them has a call in flight. */
  private readonly busyKeys = new Set<string>();
  private generations: Generation[] = [];
  private readonly startedMs: number;
  private running = true;
  private numbers = 0;

  constructor(
    private readonly ground: WorkloadContext,
    private readonly rates: ProbeRates,
    private readonly timeoutMs: number,
  ) {
    this.startedMs = ground.clock.nowMs();
  }

  start(): void {
    const { shards, callers, newRandom } = this.ground;
    const hosts = new Map([...callers].reverse().map((caller) => [caller.host, caller]));
    const random = newRandom();
    for (const caller of hosts.values()) {
      for (const at of shards.ids.keys()) {
        this.beat(this.rates.writesPerSecond, random, () =>
          this.probe(caller, caller.host, at, { op: 'put', value: String(++this.numbers) }),
        );
      }
      for (const level of probeLevels) {
        let at = shards.any(random);
        this.beat(this.rates.readsPerSecond, random, () =>
          this.probe(caller, pick(random, [...hosts.keys()]), at++, { op: 'get', level }),
        );
      }
    }
  }

  private beat(perSecond: number, random: Random, action: () => void): void {
    beat(this.ground.clock, random, perSecond, () => this.running, action);
  }

  /** `owner` is the host that writes the key. */
  private probe(caller: Caller, owner: string, at: number, call: Call): void {
    const generation = this.current();
    const keyIn = (slot: number): string => this.ground.shards.key(`probe/${generation.number}/${owner}/${slot}`, at);
    const isOwn = owner === caller.host;
    let key = keyIn(0);
    for (let slot = 1; isOwn && this.busyKeys.has(key); slot++) key = keyIn(slot);
    if (isOwn) this.busyKeys.add(key);
    generation.underWay++;
    const probe = caller
      .call(this.name, key, call, this.timeoutMs)
      .then((operation) => {
        this.counts[operation.outcome.kind === 'refused' ? 'ok' : operation.outcome.kind]++;
        generation.operations.push(operation);
        generation.underWay--;
        if (isOwn) this.busyKeys.delete(key);
      })
      .finally(() => this.inFlight.delete(probe));
    this.inFlight.add(probe);
  }

  private current(): Generation {
    const number = Math.floor((this.ground.clock.nowMs() - this.startedMs) / generationMs);
    let latest = this.generations.at(-1);
    if (latest === undefined || latest.number < number) {
      latest = { number, operations: [], underWay: 0 };
      this.generations.push(latest);
      // A generation is checked only when nothing is in flight. Otherwise a read of a pending write would look like a
      // violation.
      while (this.generations.length > 2 && this.generations[0]?.underWay === 0) {
        this.judge(this.generations.shift() as Generation);
      }
    }
    return latest;
  }

  private judge({ operations }: Generation): void {
    for (const ofKey of byKey(operations).values()) {
      this.judged.keys++;
      this.judged.operations += ofKey.length;
      for (const violation of judgeFreshness(ofKey)) this.ground.report(violation);
    }
  }

  async stop(): Promise<void> {
    this.running = false;
    await Promise.all(this.inFlight);
  }

  async finish(): Promise<WorkloadReport> {
    for (const generation of this.generations.splice(0)) this.judge(generation);
    return {
      workload: this.name,
      ...this.counts,
      keysJudged: this.judged.keys,
      operationsJudged: this.judged.operations,
      keysReadAgain: 0,
      undecided: 0,
      unanswered: [],
    };
  }
}
