/** Nodes whose work takes simulated processor time, and closed-loop and open-loop load at each door. */
import { connectRequests } from '../../../../src/client/api/index.js';
import { connectClient } from '../../../../src/client/direct/index.js';
import type { Host } from '../../../../src/node/multiraft/index.js';
import type { SimNode } from '../../world/sim-node.js';
import { SimProcess } from '../../world/sim-process.js';
import type { ClusterScenario } from '../cluster-scenario.js';

const timeoutMs = 5000;
/** The cost of a refusal, and of a message from a program, as a share of that of an executed operation. */
const overheadShare = 0.1;
const value = Buffer.from('v');

/** Like most NATS clients, those of the doors `plain` and `jetstream` do not tell the node when they give up. */
export type Door = 'plain' | 'plain with timeout' | 'jetstream' | 'application' | 'direct';
type Put = (key: string) => Promise<unknown>;

/** Makes the events of a process wait for each other. Returns the function that charges it processor time. */
function serialize({ world }: ClusterScenario, process: SimProcess): (costMs: number) => void {
  const run = process.run.bind(process);
  const waitingActions: (() => void)[] = [];
  let busyUntilMs = 0;
  const runNext = (): void => {
    if (busyUntilMs - world.nowMs < 1e-6) run(waitingActions.shift() as () => void);
    if (waitingActions.length > 0) world.schedule(busyUntilMs - world.nowMs, runNext);
  };
  process.run = (action) => {
    if (waitingActions.length === 0 && busyUntilMs <= world.nowMs) run(action);
    else if (waitingActions.push(action) === 1) world.schedule(busyUntilMs - world.nowMs, runNext);
  };
  return (costMs) => {
    busyUntilMs = Math.max(busyUntilMs, world.nowMs) + costMs;
  };
}

export class SlowCluster {
  readonly counts = { served: 0, failed: 0, busy: 0, executed: 0, refused: 0, messages: 0 };
  private readonly programs: Put[] = [];
  private putCount = 0;

  constructor(
    private readonly s: ClusterScenario,
    private readonly operationCostMs: number,
  ) {
    const charges = new Map(s.cluster.founders.map((node) => [node.name, this.slowDown(node)]));
    s.network.intercept = ({ from, to }) => {
      if (!from.startsWith('program')) return true;
      this.counts.messages++;
      charges.get(to)?.(overheadShare * operationCostMs);
      return true;
    };
  }

  private slowDown(node: SimNode): (costMs: number) => void {
    const process = node.process as SimProcess;
    const charge = serialize(this.s, process);
    const { responder } = (node.host as Host)['components'];
    const [beginInflight, refuse] = [responder.beginInflight.bind(responder), responder.refuse.bind(responder)];
    responder.beginInflight = (operation) => {
      this.counts.executed++;
      charge(this.operationCostMs);
      beginInflight(operation);
    };
    responder.refuse = (replyTo, result) => {
      this.counts.refused++;
      charge(overheadShare * this.operationCostMs);
      refuse(replyTo, result);
    };
    return (costMs) => process.schedule(0, () => charge(costMs));
  }

  async addProgram(door: Door, bucket: string): Promise<void> {
    const { s } = this;
    const process = new SimProcess(`program${this.programs.length}`, s.world, { rate: 1, wallOffsetMs: 0 });
    const bus = s.network.connect(process.name, process);
    if (door !== 'application' && door !== 'direct') {
      const inbox = bus.newInbox();
      const requests = new Map<string, (response: string) => void>();
      bus.subscribe('client', `${inbox}.*`, ({ subject, payload }) => requests.get(subject)?.(payload.toString()));
      const headers = door === 'plain with timeout' ? { 'Kv-Timeout': String(timeoutMs) } : undefined;
      const root = door === 'jetstream' ? '$KV' : 'kv.put';
      this.programs.push(
        (key) =>
          new Promise<void>((resolve, reject) => {
            const replyTo = `${inbox}.${key}`;
            const timer = process.clock.after(timeoutMs, () => reject({ code: 'TIMEOUT' }));
            requests.set(replyTo, (response) => {
              timer.cancel();
              if (response.includes('"error"')) reject({ code: response.includes('BUSY') && 'BUSY', happened: 'no' });
              else resolve();
            });
            bus.publish('client', `${root}.${bucket}.${key}`, value, { replyTo, ...(headers && { headers }) });
          }),
      );
      return;
    }
    const options = { cluster: 'sim', clock: process.clock, random: s.world.fork(), timeoutMs };
    const client =
      door === 'direct'
        ? await s.wait(connectClient(bus, options))
        : connectRequests(bus, { ...options, prefix: 'kv' });
    this.programs.push((key) => client.put(bucket, key, value));
  }

  private put(): Promise<unknown> {
    const put = this.programs[this.putCount % this.programs.length] as Put;
    return put(`k${this.putCount++}`).then(
      () => this.counts.served++,
      ({ code, happened }) => {
        this.counts.failed++;
        if (code === 'BUSY' && happened === 'no') this.counts.busy++;
      },
    );
  }

  /** The puts a second that a closed loop achieves. */
  async measureCapacity(): Promise<number> {
    const { s, counts } = this;
    const [startMs, servedBefore] = [s.world.nowMs, counts.served];
    const loop = async (): Promise<void> => {
      while (s.world.nowMs < startMs + 1000) await this.put();
    };
    await s.wait(Promise.all(Array.from({ length: Math.ceil(200 / this.operationCostMs) }, loop)));
    return (1000 * (counts.served - servedBefore)) / (s.world.nowMs - startMs);
  }

  /** Starts puts at a fixed rate. Returns how many were served a second. */
  async offer(perSecond: number, seconds: number): Promise<number> {
    const stepMs = 20;
    const servedBefore = this.counts.served;
    for (let ms = stepMs, startedCount = 0; ms <= 1000 * seconds; ms += stepMs) {
      for (; startedCount < (perSecond * ms) / 1000; startedCount++) void this.put();
      await this.s.runFor(stepMs);
    }
    return (this.counts.served - servedBefore) / seconds;
  }
}
