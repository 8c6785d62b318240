/** A scenario's client. Its operations are awaited in virtual time and recorded in the checked history. */
import { isRingraftError, type Random } from '../../../src/base/index.js';
import { connectClient, type RoutedClient } from '../../../src/client/direct/index.js';
import type { Consistency, LookUpResult, ReadOptions, WriteOptions } from '../../../src/protocol/calls/index.js';
import type { OperationRecord } from '../../../src/tools/linearizability/index.js';
import { connectNodeClient } from '../../support/node-client.js';
import type { Network } from '../world/network.js';
import type { SimNode } from '../world/sim-node.js';
import { SimProcess } from '../world/sim-process.js';
import type { SimWorld } from '../world/world.js';

export const scenarioBucket = 'default';

export type ScenarioClientDeps = {
  readonly world: SimWorld;
  readonly network: Network;
  readonly name: string;
  readonly clientNumber: number;
  readonly timeoutMs: number;
  readonly nextStamp: () => number;
  /** The node in whose process the client runs. The client dies with it. */
  readonly hostNode?: SimNode;
};

export class ScenarioClient {
  readonly history: OperationRecord[] = [];
  readonly process: SimProcess;
  readonly name: string;
  private readonly random: Random;
  private client: RoutedClient | undefined;

  constructor(private readonly deps: ScenarioClientDeps) {
    const { world, name, hostNode } = deps;
    this.name = name;
    this.process = hostNode?.process ?? new SimProcess(name, world, { rate: 1, wallOffsetMs: 0 });
    this.random = world.fork();
  }

  async connect(): Promise<void> {
    const { network, timeoutMs, name, hostNode } = this.deps;
    const bus = hostNode?.endpoint ?? network.connect(name, this.process);
    const { clock } = this.process;
    const localChannel = hostNode?.host?.localChannel;
    this.client = await (localChannel === undefined ? connectClient : connectNodeClient)(bus, {
      cluster: 'sim',
      clock,
      random: this.random,
      timeoutMs,
      door: localChannel,
    });
  }

  /** The real client. Direct calls to it are not recorded in the history. */
  get raw(): RoutedClient {
    if (this.client === undefined) throw new Error(`${this.name} is not connected`);
    return this.client;
  }

  put(key: string, value: string, options: WriteOptions = {}): Promise<void> {
    return this.record(key, { op: 'put', value }, async () => {
      await this.raw.put(scenarioBucket, key, Buffer.from(value, 'latin1'), options);
      return { kind: 'ok' };
    });
  }

  async get(key: string, consistency: Consistency = 'linearizable', timeoutMs?: number): Promise<string | null> {
    let value: string | null = null;
    await this.record(key, { op: 'get' }, async () => {
      const options = { consistency, ...(timeoutMs === undefined ? {} : { timeoutMs }) };
      const result = await this.raw.get(scenarioBucket, key, options);
      value = result === undefined ? null : result.value.toString('latin1');
      return { kind: 'ok', value };
    });
    return value;
  }

  /** Recorded in the history only if the response claims to be current. */
  async lookUp(key: string, options: ReadOptions): Promise<LookUpResult> {
    const { clientNumber: client, nextStamp } = this.deps;
    const invoked = nextStamp();
    const result = await this.raw.lookUp(scenarioBucket, key, options);
    const value = result.item === undefined ? null : result.item.value.toString('latin1');
    const output = { kind: 'ok', value } as const;
    if (!result.maybeStale)
      this.history.push({ client, invoked, completed: nextStamp(), key, input: { op: 'get' }, output });
    return result;
  }

  private async record(
    key: string,
    input: OperationRecord['input'],
    run: () => Promise<OperationRecord['output']>,
  ): Promise<void> {
    const { clientNumber: client, nextStamp } = this.deps;
    const invoked = nextStamp();
    try {
      const output = await run();
      this.history.push({ client, invoked, completed: nextStamp(), key, input, output });
    } catch (error) {
      const isOutcomeUnknown = input.op !== 'get' && isRingraftError(error) && error.happened !== 'no';
      if (isOutcomeUnknown) {
        const completed = Number.POSITIVE_INFINITY;
        this.history.push({ client, invoked, completed, key, input, output: { kind: 'unknown' } });
      }
      throw error;
    }
  }
}
