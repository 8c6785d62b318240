/**
 * A local cluster without processes. Its state file and configuration are real, in a directory of its own. Its
 * processes are just ids, and its client responds for those that run.
 */

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { nodeId, RingraftError, shardId } from '../../../src/base/index.js';
import type { ManagerAnswer, ManagerRequest, NodeStatus } from '../../../src/protocol/wire/index.js';
import type { LocalProcesses } from '../../../src/tools/local-cluster/index.js';
import { readMembership } from '../../../src/tools/local-cluster/membership.js';
import { type LocalState, readState, writeState } from '../../../src/tools/local-cluster/state.js';
import { aClusterMap, aMapShard, withoutSystem } from '../builders/maps.js';
import { aNode, aShard } from '../builders/statuses.js';
import { aNodeView, aView } from '../builders/views.js';
import { setGetter } from '../patching.js';
import { FakeClient, type FakeRunOptions, type FakeRunResult, fastForwardClock, kvctl } from './fake-client.js';

const bootstrapNodes = ['n1', 'n2', 'n3'];
const natsUrl = 'nats://127.0.0.1:4999';

export class FakeLocal {
  readonly directory = mkdtempSync(join(tmpdir(), 'ringraft-local-'));
  readonly client = new FakeClient();
  /** The command lines of started nodes, in order, without the flags that every node has. */
  readonly startedCommands: string[][] = [];
  readonly signals: string[] = [];
  /** The number of polls for which a signalled process is still running. */
  pollsToStop = 0;
  /** Whether a started process stays. */
  staysUp: (id: string) => boolean = () => true;
  /** Overrides for a replica's status. */
  shardOverridesOf: (id: string) => Parameters<typeof aShard>[0] = () => ({});
  /** The process id that a node's status reports. */
  reportedPidOf: (id: string, pid: number) => number = (_id, pid) => pid;
  members = [...bootstrapNodes];
  private readonly running = new Map<number, { id: string; pollsLeft: number | undefined }>();
  private nextPid = 1000;

  constructor() {
    const configuration = {
      cluster: 'test',
      nats: { servers: [natsUrl] },
      shards: 1,
      nodes: bootstrapNodes.map((id) => ({ id })),
    };
    writeFileSync(this.configPath, JSON.stringify(configuration));
    for (const id of bootstrapNodes) mkdirSync(join(this.directory, 'data', id), { recursive: true });
    const brokers = [{ name: 'nats-server', url: natsUrl, command: ['nats-server'], ...this.spawn('nats-server') }];
    const nodes = bootstrapNodes.map((id) => ({ id, ...this.spawn(id) }));
    const state: LocalState = {
      cluster: 'test',
      configPath: this.configPath,
      source: join(this.directory, 'source.config.json'),
      brokers,
      nodes,
      settings: [],
      startedAtMs: 0,
    };
    writeState(this.directory, state);
    this.client.statusOf = (id) => this.statusOf(id);
    this.client.onManage = (request) => this.respond(request);
    setGetter(this.client, 'clusterMap', () => this.mapResponse());
  }

  get configPath(): string {
    return join(this.directory, 'cluster.config.json');
  }

  remove(): void {
    rmSync(this.directory, { recursive: true, force: true });
  }

  readonly processes: LocalProcesses = {
    start: (_command, args) => {
      const id = args[args.indexOf('--node') + 1] as string;
      this.startedCommands.push(
        args.slice(args.findIndex((arg) => !arg.startsWith('--')) + 1).map((arg) => arg.replace(this.directory, 'DIR')),
      );
      mkdirSync(join(this.directory, 'data', id), { recursive: true });
      const target = this.spawn(id);
      if (!this.staysUp(id)) this.running.delete(target.pid);
      else if (readMembership(this.directory).added.some((node) => node.id === id)) this.join(id);
      return target;
    },
    isRunning: ({ pid }) => {
      const entry = this.running.get(pid);
      if (entry?.pollsLeft !== undefined && entry.pollsLeft-- <= 0) this.running.delete(pid);
      return this.running.has(pid);
    },
    signal: ({ pid }, signal) => {
      const entry = this.running.get(pid);
      if (entry === undefined) return false;
      this.signals.push(`${signal} ${entry.id}`);
      if (signal === 'SIGKILL') this.running.delete(pid);
      else entry.pollsLeft = this.pollsToStop;
      return true;
    },
  };

  /** Makes the node's process die unexpectedly. */
  kill(id: string): void {
    for (const [pid, { id: processId }] of this.running) if (processId === id) this.running.delete(pid);
  }

  isNodeRunning(id: string): boolean {
    return [...this.running.values()].some((entry) => entry.id === id);
  }

  get recordedState(): LocalState {
    return readState(this.directory) as LocalState;
  }

  run(argv: readonly string[], options: FakeRunOptions = {}): Promise<FakeRunResult> {
    const { client, processes } = this;
    const locationArgs = ['--config', this.configPath, '--state-dir', this.directory];
    return kvctl([...argv, ...locationArgs], { client, processes, clock: fastForwardClock(), env: {}, ...options });
  }

  private spawn(id: string): { readonly pid: number; readonly startTime: undefined } {
    const pid = this.nextPid++;
    this.running.set(pid, { id, pollsLeft: undefined });
    return { pid, startTime: undefined };
  }

  private join(id: string): void {
    if (!this.members.includes(id)) this.members.push(id);
  }

  private pidOf(id: string): number | undefined {
    return [...this.running].find(([, entry]) => entry.id === id && entry.pollsLeft === undefined)?.[0];
  }

  /** The first running bootstrap node leads shard 7. */
  private get leader(): string | undefined {
    return bootstrapNodes.find((id) => this.pidOf(id) !== undefined);
  }

  private mapResponse() {
    const shard = aMapShard({ id: shardId(7), arcStart: 0, arcEnd: 2 ** 32 }, bootstrapNodes.map(nodeId));
    const map = withoutSystem(aClusterMap(this.members.map(nodeId), [shard]));
    return { map, leaders: [this.leader === undefined ? null : nodeId(this.leader)] };
  }

  private statusOf(id: string): NodeStatus {
    const runningPid = this.pidOf(id);
    if (runningPid === undefined) throw new RingraftError('UNREACHABLE', 'nobody listens');
    const pid = this.reportedPidOf(id, runningPid);
    if (!bootstrapNodes.includes(id)) return aNode(id, [], { pid });
    const leaderNode = nodeId(this.leader as string);
    const role = this.leader === id ? ('leader' as const) : ('follower' as const);
    return aNode(id, [aShard({ role, leaderNode, ...this.shardOverridesOf(id) })], { pid });
  }

  private respond({ op }: ManagerRequest): ManagerAnswer {
    if (op !== 'view') return { done: true, epoch: 43 };
    const nodes = this.members.map((id) =>
      aNodeView(id, { liveness: this.pidOf(id) === undefined ? 'left' : 'alive' }),
    );
    return { view: aView(nodes) };
  }
}
