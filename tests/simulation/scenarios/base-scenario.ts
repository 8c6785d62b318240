/** What the scripted scenarios on bare hosts and on self-managed clusters share: the trace, waiting, and clients. */
import type { ExecutionContext } from 'ava';
import { initHash } from '../../../src/protocol/ring/index.js';
import { runUntilMet } from '../checkers/convergence.js';
import { SimClientWorkload, type WorkloadOptions } from '../workloads/client-workload.js';
import type { Network } from '../world/network.js';
import type { SimNode } from '../world/sim-node.js';
import { SimProcess } from '../world/sim-process.js';
import { formatTraceLine, type SimTrace, SimWorld } from '../world/world.js';
import { type ScenarioClient, scenarioBucket } from './scenario-client.js';
import { scenarioSeeds } from './scenario-seeds.js';

export abstract class BaseScenario {
  readonly world: SimWorld;
  /** The trace, one line per event. */
  readonly traceLines: string[] = [];
  readonly workloads: SimClientWorkload[] = [];
  abstract readonly network: Network;
  /** The default client. A scenario may create more. */
  abstract readonly client: ScenarioClient;
  protected readonly logTriggers: { readonly text: string; readonly action: (node: SimNode) => void }[] = [];
  private lastStamp = 0;

  constructor(
    readonly seed: number,
    private readonly workloadDefaults: Pick<WorkloadOptions, 'keys' | 'thinkMs' | 'timeoutMs'>,
  ) {
    this.world = new SimWorld(seed);
  }

  protected abstract get machines(): readonly SimNode[];

  /** The state of the cluster, for the message of a wait that failed. */
  protected abstract describe(): string;

  /** Heals all faults, and checks recovery, convergence and linearizability. */
  abstract finish(): Promise<void>;

  /** Issues the stamps that order events across all clients. */
  protected readonly nextStamp = (): number => this.lastStamp++;

  readonly trace: SimTrace = (name, event, fields) => {
    this.traceLines.push(formatTraceLine(this.world, name, event, fields));
    for (const trigger of this.logTriggers.filter(({ text }) => event.includes(text))) {
      const node = this.machines.find((machine) => machine.name === name);
      if (node === undefined) return;
      this.logTriggers.splice(this.logTriggers.indexOf(trigger), 1);
      this.world.schedule(0, () => trigger.action(node));
    }
  };

  /** How often this text was logged. */
  logCount(text: string): number {
    return this.traceLines.filter((line) => line.includes(text)).length;
  }

  /** The first time that a node logs this text, runs the action on that node as a separate event. */
  whenLogged(text: string, action: (node: SimNode) => void): void {
    this.logTriggers.push({ text, action });
  }

  runFor(ms: number): Promise<void> {
    return this.world.runUntil(this.world.nowMs + ms);
  }

  /** Runs until the condition holds; returns the milliseconds that took. */
  async until(condition: () => boolean, maxMs: number, description: string): Promise<number> {
    const startMs = this.world.nowMs;
    const describe = (): string => `not within ${maxMs} ms: ${description}; ${this.describe()}`;
    await runUntilMet(this.world, startMs + maxMs, condition, describe);
    return this.world.nowMs - startMs;
  }

  /** Runs until the promise is settled. */
  async wait<T>(promise: Promise<T>, maxMs = 60_000): Promise<T> {
    let isSettled = false;
    const onSettled = (): void => {
      isSettled = true;
    };
    promise.then(onSettled, onSettled);
    await this.until(() => isSettled, maxMs, 'an operation is answered');
    return promise;
  }

  /** Writes and waits; returns the milliseconds that took. */
  async put(key: string, value: string): Promise<number> {
    const startMs = this.world.nowMs;
    await this.wait(this.client.put(key, value));
    return this.world.nowMs - startMs;
  }

  get(key: string, consistency?: 'linearizable' | 'lease'): Promise<string | null> {
    return this.wait(this.client.get(key, consistency));
  }

  /** Runs random operations until `finish`. */
  startWorkload(options: Partial<WorkloadOptions> = {}): SimClientWorkload {
    const clientNumber = 100 + this.workloads.length;
    const process = new SimProcess(`w${clientNumber}`, this.world, { rate: 1, wallOffsetMs: 0 });
    const bus = this.network.connect(process.name, process);
    const fullOptions = {
      cluster: 'sim',
      bucket: scenarioBucket,
      concurrency: 2,
      leaseShare: 0.3,
      quorumShare: 0.2,
      singleReplicaShare: 0.1,
      largeShare: 0.1,
      ...this.workloadDefaults,
      ...options,
    };
    const workload = new SimClientWorkload(clientNumber, this.world, process, bus, fullOptions, this.nextStamp);
    this.workloads.push(workload);
    workload.start();
    return workload;
  }

  protected get workloadNames(): readonly string[] {
    return this.workloads.map((_, index) => `w${100 + index}`);
  }

  /** Cuts both directions of every link between the two sides. */
  protected cutLinks(side: readonly string[], otherSide: readonly string[], noticedAfterMs: number): void {
    for (const a of side) {
      for (const b of otherSide) {
        this.network.cutLink(a, b, noticedAfterMs);
        this.network.cutLink(b, a, noticedAfterMs);
      }
    }
  }

  healPartitions(): void {
    this.trace('fault', 'all links mended');
    this.network.healAllLinks();
  }
}

const maxReportedLines = 60;

/** Builds a test that runs the script, and then the final checks, under each seed that `scenarioSeeds` selects. */
export const scenarioTest =
  <S extends BaseScenario>(
    seeds: readonly number[],
    create: (seed: number) => S,
    script: (t: ExecutionContext, s: S) => Promise<void>,
  ) =>
  async (t: ExecutionContext): Promise<void> => {
    await initHash();
    for (const seed of scenarioSeeds(seeds)) {
      const s = create(seed);
      try {
        await script(t, s);
        await s.finish();
      } catch (error) {
        t.log(`seed ${seed}; the last of what happened:\n${s.traceLines.slice(-maxReportedLines).join('\n')}`);
        throw error;
      }
    }
    t.pass();
  };
