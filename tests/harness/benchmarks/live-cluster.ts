/**
 * One system's running cluster with its load processes. Both live for a whole repeat, so that they stay warm. Every load
 * ends with a wait for the work that it left behind, which would otherwise slow the next system.
 */
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { messageOf, RingraftError, systemClock } from '../../../src/base/index.js';
import { type DriverSetting, LoadProcessPool, type Slice } from './load-process-pool.js';
import type { BenchmarkPeer, PeerTarget } from './peer.js';
import { isRunning, residentMegabytes, totalCpuSeconds, waitUntilQuiet } from './server-processes.js';
import { flushDirtyPages } from './shared/machine.js';
import type { BenchmarkWorkload, Dataset } from './workload.js';
import type { Contestant, Turn, TurnRequest } from './workload-comparer.js';

const maxWaitAfterSliceMs = 2000;
const maxWaitAfterLoadingMs = 60_000;
const progressIntervalKeys = 100_000;

export class LiveCluster implements Contestant {
  private target: PeerTarget | undefined;
  private pool: LoadProcessPool | undefined;
  private stopping: Promise<void> | undefined;
  private waitingSince = { atMs: 0, cpuSeconds: 0 };

  constructor(
    readonly peer: BenchmarkPeer,
    private readonly directory: string,
    private readonly log: (text: string) => void,
  ) {}

  /** Retries a failed start once, because nats-server occasionally never finds a placement for a stream. */
  async start(shards: number): Promise<void> {
    const startIn = async (directory: string): Promise<void> => {
      this.assertOpen();
      mkdirSync(directory, { recursive: true });
      this.target = await this.peer.start({ directory, shards });
    };
    try {
      await startIn(this.directory);
    } catch (error) {
      this.assertOpen();
      this.log(`${this.peer.title}: ${messageOf(error)}; starting once more`);
      await this.peer.stop();
      await startIn(join(this.directory, 'again'));
    }
  }

  /** May be called at any time, and more than once. */
  stop(keepsData: boolean): Promise<void> {
    this.discardLoadProcesses();
    this.stopping ??= this.peer.stop().then(() => {
      if (!keepsData) rmSync(this.directory, { recursive: true, force: true });
    });
    return this.stopping;
  }

  /** The next load gets new processes. */
  discardLoadProcesses(): void {
    this.pool?.kill();
    this.pool = undefined;
  }

  async routes(): Promise<readonly string[]> {
    return (await this.connectedPool()).routes;
  }

  async load(dataset: Dataset): Promise<Slice> {
    const pool = await this.connectedPool();
    const setting: DriverSetting = { route: pool.routes[0] as string, processes: 1 };
    let loadedKeys = 0;
    const slice = await pool.load(dataset, setting, (keyCount) => {
      loadedKeys += keyCount;
      if (loadedKeys % progressIntervalKeys === 0)
        this.log(`${this.peer.title}: ${loadedKeys.toLocaleString('en-US')} keys loaded`);
    });
    await this.endTurn(maxWaitAfterLoadingMs);
    return slice;
  }

  async run(workload: BenchmarkWorkload, { setting, leadInSeconds, seconds, seed }: TurnRequest): Promise<Turn> {
    const pool = await this.connectedPool();
    const waitedSeconds = (systemClock.nowMs() - this.waitingSince.atMs) / 1000;
    const waitingCpuSeconds = totalCpuSeconds(this.peer.servers()) - this.waitingSince.cpuSeconds;
    const slice = await pool.run(workload, setting, leadInSeconds, seconds, seed);
    await this.endTurn(maxWaitAfterSliceMs);
    return { ...slice, waitedSeconds, waitingCpuSeconds };
  }

  residentMb(): Readonly<Record<string, number>> {
    return Object.fromEntries(
      this.peer.servers().map((server) => [server.name, Math.round(residentMegabytes(server))]),
    );
  }

  /** Why the cluster can no longer be measured, if one of its servers has exited. */
  damage(): string | undefined {
    const deadServer = this.peer.servers().find((server) => !isRunning(server));
    return deadServer && `${deadServer.name} has ended by itself`;
  }

  private async endTurn(maxWaitMs: number): Promise<void> {
    const damage = this.damage();
    if (damage !== undefined) throw new RingraftError('UNREACHABLE', damage);
    await waitUntilQuiet(this.peer.servers(), maxWaitMs);
    flushDirtyPages();
    this.waitingSince = { atMs: systemClock.nowMs(), cpuSeconds: totalCpuSeconds(this.peer.servers()) };
  }

  private async connectedPool(): Promise<LoadProcessPool> {
    this.assertOpen();
    this.pool ??= await LoadProcessPool.connect(this.target as PeerTarget, () => this.peer.servers());
    return this.pool;
  }

  private assertOpen(): void {
    if (this.stopping !== undefined) throw new RingraftError('CLOSED', 'the cluster has been stopped');
  }
}
