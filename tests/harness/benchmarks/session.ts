/**
 * Runs interleaved repeats. Each system in turn is started, loaded, measured on all workloads and stopped, and the next
 * repeat uses another order. Drift of the machine thus affects all systems alike.
 */
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { messageOf, pause, RingraftError, systemClock } from '../../../src/base/index.js';
import { Loaders, type Measured, type Setting } from './loaders.js';
import { writeBack } from './machine.js';
import { basePeerOf, isRingraft, type Peer, type Target } from './peer.js';
import type { ResultBook } from './results.js';
import { isRunning, residentMegabytes } from './server-processes.js';
import { bestSetting } from './setting.js';
import { isLoading, type Workload } from './workload.js';

export type SessionOptions = {
  readonly peers: readonly Peer[];
  readonly workloads: readonly Workload[];
  /** The names of the workloads of those peers that do not run all. They apply to a peer's counterparts too. */
  readonly workloadsByPeer: ReadonlyMap<string, readonly string[]>;
  readonly repeats: number;
  readonly seconds: number;
  readonly warmupSeconds: number;
  /** The warm-up of each cluster before its first measurement, which gives JIT compilers time to finish. */
  readonly settleSeconds: number;
  readonly trialSeconds: number;
  readonly maxProcesses: number;
  /** The shard count for workloads that do not set one. */
  readonly shards: number;
  readonly directory: string;
  readonly keep: boolean;
  readonly say: (text: string) => void;
};

type Stage = { readonly shards: number; readonly workloads: readonly Workload[] };

/** Groups the workloads that can share a cluster, and keeps their order. */
export function stagesOf(workloads: readonly Workload[], usualShards: number): readonly Stage[] {
  const all = workloads.map((workload) => workload.shards ?? usualShards);
  return [...new Set(all)].map((shards) => ({
    shards,
    workloads: workloads.filter((_, at) => all[at] === shards),
  }));
}

/** Rotates the list, so that each value comes first once before any comes first twice. */
export const rotated = <T>(values: readonly T[], by: number): readonly T[] => {
  const from = values.length === 0 ? 0 : by % values.length;
  return [...values.slice(from), ...values.slice(0, from)];
};

export class Session {
  private current: { readonly peer: Peer; loaders: Loaders | undefined } | undefined;
  /** The best setting for each system and workload, found in the first repeat and reused in the others. */
  private readonly settings = new Map<string, Setting>();
  private isStopped = false;

  constructor(
    private readonly options: SessionOptions,
    private readonly book: ResultBook,
  ) {}

  async run(): Promise<void> {
    const { repeats, peers, workloads, shards } = this.options;
    for (let repeat = 0; repeat < repeats; repeat++) {
      for (const stage of stagesOf(workloads, shards)) {
        for (const peer of rotated(peers, repeat)) await this.runPeer(peer, stage, repeat);
      }
    }
  }

  /** Stops the current system and prevents the next from starting. `run` may resolve later. */
  async stop(): Promise<void> {
    this.isStopped = true;
    await this.endCurrent();
  }

  private async endCurrent(): Promise<void> {
    const { current } = this;
    this.current = undefined;
    current?.loaders?.end();
    await current?.peer.stop();
  }

  /** The workloads that this system supports. */
  private possible(peer: Peer, { workloads }: Stage): readonly Workload[] {
    const selected = this.options.workloadsByPeer.get(basePeerOf(peer.name));
    return workloads.filter((workload) => {
      if (selected?.includes(workload.name) === false) return false;
      const isOnlyOurs = workload.shards !== undefined && !isRingraft(peer.name);
      const why = isOnlyOurs ? 'has no shards' : peer.lacks(workload);
      if (why !== undefined && !isOnlyOurs) this.book.note(workload.name, `${peer.title} ${why}`);
      return why === undefined;
    });
  }

  private async runPeer(peer: Peer, stage: Stage, repeat: number): Promise<void> {
    const { say, repeats, directory: parent, keep } = this.options;
    const workloads = this.possible(peer, stage);
    if (workloads.length === 0 || this.isStopped) return;
    writeBack();
    const directory = join(parent, `${peer.name}-${stage.shards}-${repeat + 1}`);
    mkdirSync(directory, { recursive: true });
    this.current = { peer, loaders: undefined };
    say(`${peer.title}: starting (${repeat + 1} of ${repeats})`);
    try {
      const target = await this.begin(peer, directory, stage.shards);
      await this.runWorkloads(peer, target, workloads, repeat);
    } catch (error) {
      if (this.isStopped) return;
      const text = `${peer.title}: ${messageOf(error)}`;
      say(text);
      for (const { name } of workloads) this.book.note(name, text.split('\n')[0] as string);
    } finally {
      await this.endCurrent();
      if (!keep) rmSync(directory, { recursive: true, force: true });
    }
  }

  /** Retries a failed start once, because nats-server occasionally never finds a placement for a stream. */
  private async begin(peer: Peer, directory: string, shards: number): Promise<Target> {
    try {
      return await peer.start({ directory, shards });
    } catch (error) {
      if (this.isStopped) throw error;
      this.options.say(`${peer.title}: ${messageOf(error)}; starting once more`);
      await peer.stop();
      const next = join(directory, 'again');
      mkdirSync(next);
      return peer.start({ directory: next, shards });
    }
  }

  private async runWorkloads(
    peer: Peer,
    target: Target,
    workloads: readonly Workload[],
    repeat: number,
  ): Promise<void> {
    const { say } = this.options;
    const loaded = new Set<string>();
    const measuring = new Measuring(this.options, peer, target, (loaders) => {
      if (this.current !== undefined) this.current.loaders = loaders;
    });
    for (const workload of workloads) {
      try {
        const measured = await measuring.measure(workload, repeat, loaded, this.settings);
        if (measured.perSecond === 0) throw new RingraftError('TIMEOUT', `answered nothing${failuresIn(measured)}`);
        const servers = peer.servers().map((server) => [server.name, Math.round(residentMegabytes(server))] as const);
        const residentMb = Object.fromEntries(servers);
        this.book.add(workload.name, peer.name, { ...measured, residentMb }, peer.remark(workload));
        say(`${peer.title}: ${workload.name} ${shown(measured)}`);
      } catch (error) {
        if (this.isStopped) return;
        say(`${peer.title}: ${workload.name}: ${messageOf(error)}`);
        this.book.note(workload.name, `${peer.title}: ${messageOf(error).split('\n')[0]}`);
        await measuring.reset();
      }
      const dead = peer.servers().find((server) => !isRunning(server));
      if (this.isStopped) return;
      if (dead !== undefined) throw new Error(`${dead.name} has ended by itself`);
    }
  }
}

const failuresIn = ({ errors }: Measured): string =>
  Object.entries(errors)
    .map(([code, count]) => `, ${count} times ${code}`)
    .join('');

function shown(measured: Measured): string {
  const { perSecond, p50Ms, p99Ms, p999Ms, clientBusy, setting, missed } = measured;
  const unseen = missed > 0 ? `, ${missed} reads found nothing` : '';
  const how = `${setting.route}, ${setting.processes} client ${setting.processes === 1 ? 'process' : 'processes'}`;
  const busy = `${Math.round(100 * clientBusy)} % busy`;
  const rate = Math.round(perSecond).toLocaleString('en-US');
  return `${rate}/s, p50 ${p50Ms.toFixed(2)} ms, p99 ${p99Ms.toFixed(2)} ms, p99.9 ${p999Ms.toFixed(2)} ms (${how} ${busy}${failuresIn(measured)}${unseen})`;
}

/** The minimum number of operations in flight during a cluster's warm-up. */
const settlingInFlight = 64;
/** Each later operation mix warms up for this fraction of the first mix's time. */
const laterPart = 1 / 3;

/** Measures workloads against one running cluster. */
class Measuring {
  private loaders: Loaders | undefined;
  /** The operation mixes that have been warmed up. Node optimizes code only after it has run often. */
  private readonly settled = new Set<string>();

  constructor(
    private readonly options: SessionOptions,
    private readonly peer: Peer,
    private readonly target: Target,
    private readonly onLoaders: (loaders: Loaders) => void,
  ) {}

  /** Discards the load processes after a failure, so that the next workload gets new ones. */
  async reset(): Promise<void> {
    this.loaders?.end();
    this.loaders = undefined;
    await pause(systemClock, 1000);
  }

  private async connected(): Promise<Loaders> {
    if (this.loaders !== undefined) return this.loaders;
    this.loaders = await Loaders.connect(this.target, () => this.peer.servers());
    this.onLoaders(this.loaders);
    return this.loaders;
  }

  async measure(
    workload: Workload,
    repeat: number,
    loaded: Set<string>,
    settings: Map<string, Setting>,
  ): Promise<Measured> {
    const { warmupSeconds, seconds, trialSeconds, maxProcesses, say } = this.options;
    const loaders = await this.connected();
    const { dataset, inFlight } = workload;
    const route = loaders.routes[0] as string;
    if (isLoading(workload) || !loaded.has(dataset.prefix)) {
      let keys = 0;
      const measured = await loaders.load(dataset, { route, processes: 1 }, (more) => {
        keys += more;
        if (keys % 100_000 === 0) say(`${this.peer.title}: ${keys.toLocaleString('en-US')} keys loaded`);
      });
      loaded.add(dataset.prefix);
      writeBack();
      if (isLoading(workload)) return measured;
    }
    const key = `${this.peer.name} ${workload.name}`;
    const setting =
      settings.get(key) ??
      (await bestSetting(loaders.routes, inFlight, workload.watchers === undefined ? maxProcesses : 1, (tried) =>
        loaders.run(workload, tried, trialSeconds / 4, trialSeconds, repeat * 1000 + 1),
      ));
    settings.set(key, setting);
    await this.settle(loaders, workload, setting);
    const measured = await loaders.run(workload, setting, warmupSeconds, seconds, repeat * 1000 + 2);
    writeBack();
    return measured;
  }

  private async settle(loaders: Loaders, workload: Workload, setting: Setting): Promise<void> {
    const mix = JSON.stringify(workload.mix);
    if (this.settled.has(mix)) return;
    const { settleSeconds } = this.options;
    const seconds = this.settled.size === 0 ? settleSeconds : settleSeconds * laterPart;
    this.settled.add(mix);
    const busy = { ...workload, inFlight: Math.max(workload.inFlight, settlingInFlight) };
    await loaders.run(busy, setting, 0, seconds, 3);
  }
}
