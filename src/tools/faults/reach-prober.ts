/**
 * Probes which brokers can reach each other. It has a direct, unshaped connection to every broker, and a subscription
 * at each.
 *
 * Invariants:
 * 1. The subscriptions are made on connecting, so their interest has propagated long before a fault is probed.
 * 2. A message counts only for the probe that sent it. A message that a partition delayed is not mistaken for an open
 *    link later.
 */
import { type Clock, pause, type Random } from '../../base/index.js';
import type { Bus, BusMessage } from '../../protocol/transport/index.js';
import type { FaultEndpoint, ProbeResult } from './types.js';

const lane = 'client';
const retryMs = 100;

type Broker = { readonly endpoint: FaultEndpoint; bus: Bus | undefined };

type RunningProbe = {
  readonly pendingPairs: Set<string>;
  readonly receivedAtMs: Map<string, number>;
  readonly finish: () => void;
};

const pairKey = (from: FaultEndpoint, to: FaultEndpoint): string => `${from} ${to}`;

export class ReachProber {
  private readonly brokers: readonly Broker[];
  private readonly runningProbes = new Map<string, RunningProbe>();
  private readonly subjectPrefix: string;
  private isClosed = false;

  /** `connect` is retried until it succeeds. */
  constructor(
    endpoints: readonly FaultEndpoint[],
    private readonly connect: (endpoint: FaultEndpoint) => Promise<Bus>,
    private readonly clock: Clock,
    private readonly random: Random,
    subjectRoot = '_probe',
  ) {
    this.brokers = endpoints.map((endpoint) => ({ endpoint, bus: undefined }));
    this.subjectPrefix = `${subjectRoot}.${this.newToken()}`;
  }

  /** Connects in the background, because the brokers may start later. */
  start(): void {
    for (const broker of this.brokers) void this.connectBroker(broker);
  }

  /** The number of brokers at which the prober has subscribed. */
  get connectedCount(): number {
    return this.brokers.filter(({ bus }) => bus !== undefined).length;
  }

  /** Resolves when every message has arrived, or after `timeoutMs`. */
  async probe(timeoutMs: number, bytes = 0): Promise<readonly ProbeResult[]> {
    const pairs = this.brokers.flatMap(({ endpoint: from }) =>
      this.brokers.filter(({ endpoint }) => endpoint !== from).map(({ endpoint: to }) => ({ from, to })),
    );
    const pendingPairs = new Set(pairs.map(({ from, to }) => pairKey(from, to)));
    const receivedAtMs = new Map<string, number>();
    const token = this.newToken();
    const startedMs = this.clock.nowMs();
    await new Promise<void>((resolve) => {
      const timer = this.clock.after(timeoutMs, resolve);
      const finish = (): void => {
        timer.cancel();
        resolve();
      };
      this.runningProbes.set(token, { pendingPairs, receivedAtMs, finish });
      if (pendingPairs.size === 0) finish();
      this.publish(token, bytes);
    });
    this.runningProbes.delete(token);
    return pairs.map(({ from, to }) => {
      const atMs = receivedAtMs.get(pairKey(from, to));
      return { from, to, reached: atMs !== undefined, ...(atMs === undefined ? {} : { afterMs: atMs - startedMs }) };
    });
  }

  async close(): Promise<void> {
    this.isClosed = true;
    for (const { finish } of this.runningProbes.values()) finish();
    await Promise.all(this.brokers.map(({ bus }) => bus?.close()));
  }

  private newToken(): string {
    return `${this.random.nextU32().toString(36)}${this.random.nextU32().toString(36)}`;
  }

  private subjectOf(endpoint: FaultEndpoint): string {
    return `${this.subjectPrefix}.${endpoint}`;
  }

  private async connectBroker(broker: Broker): Promise<void> {
    while (!this.isClosed) {
      const bus = await this.connect(broker.endpoint).catch(() => undefined);
      if (bus !== undefined) return this.subscribe(broker, bus);
      await pause(this.clock, retryMs);
    }
  }

  private async subscribe(broker: Broker, bus: Bus): Promise<void> {
    bus.subscribe(lane, this.subjectOf(broker.endpoint), (message) => this.onProbeMessage(broker.endpoint, message));
    // The flush fails if the broker stops just now. The client subscribes again when the broker is back.
    await bus.flush(lane).catch(() => {});
    broker.bus = bus;
    if (this.isClosed) await bus.close();
  }

  private publish(token: string, bytes: number): void {
    const padding = ' '.repeat(Math.floor(bytes));
    for (const { endpoint: from, bus } of this.brokers) {
      if (bus === undefined) continue;
      for (const { endpoint: to } of this.brokers) {
        if (to !== from) bus.publish(lane, this.subjectOf(to), Buffer.from(`${token} ${from} ${padding}`));
      }
    }
  }

  private onProbeMessage(to: FaultEndpoint, { payload }: BusMessage): void {
    const [token = '', from = ''] = payload.toString().split(' ');
    const probe = this.runningProbes.get(token);
    if (probe?.pendingPairs.delete(pairKey(from, to)) === true)
      probe.receivedAtMs.set(pairKey(from, to), this.clock.nowMs());
    if (probe?.pendingPairs.size === 0) probe.finish();
  }
}
