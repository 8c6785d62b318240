/**
 * Keeps a node's name to one process (docs/internals/architecture.md, "Node names"). A starting process claims the
 * name, and is refused if another one has it. If a pause or a partition has let two processes run, one exits when they
 * meet.
 *
 * Invariants:
 * 1. A process saves no map and takes no incarnation before it has the name, so a refused one displaces nothing.
 * 2. Of two running processes, the one with the higher incarnation stays, because the peers drop the other's messages.
 * 3. The other nodes relay the claims of a start and their responses. Two processes that reach the cluster but not each
 *    other would otherwise displace each other at every restart.
 */
import { assert, isNodeId, type NodeId, type Random, randomId, type Timer } from '../../base/index.js';
import type { BusMessage, BusSubscription } from '../../protocol/transport/index.js';
import { type ClusterMap, nameRelaySubject, nameSubject } from '../../protocol/wire/index.js';
import type { NodeMetadata } from '../../storage/state-machine/index.js';
import { SupersededError } from '../multiraft/index.js';
import {
  type Claimant,
  decodeClaim,
  describeProcess,
  encodeClaim,
  mayShareCluster,
  outranks,
  type ProcessLocation,
  positionIn,
} from './claimant.js';
import { NameCheck, type NameCheckParts } from './name-check.js';

const announceEveryMs = 1000;
/** A claim arrives once through every relay. Copies within this time get one response. */
const duplicateWithinMs = 25;

export type NameClaimParts = NameCheckParts & {
  readonly random: Random;
  readonly notebook: Pick<NodeMetadata, 'lastIncarnation' | 'nextIncarnation'>;
  readonly location: ProcessLocation;
  /** Called with a `SupersededError`. The node must stop at once. */
  readonly onFatal: (error: unknown) => void;
};

export class NameClaim {
  /** Undefined while this process neither has the name nor checks it. */
  private own: Claimant | undefined;
  private check: NameCheck | undefined;
  private readonly subscriptions: BusSubscription[] = [];
  private timer: Timer | undefined;
  private lastResponse = { to: '', atMs: 0 };

  constructor(private readonly parts: NameClaimParts) {}

  /**
   * Takes the name in the cluster of `map`. Rejects with LOCKED if another process has it, and with CLOSED if `stopping`
   * is aborted.
   */
  async acquire(map: ClusterMap): Promise<void> {
    const { bus, cluster, nodeId, notebook, random, location } = this.parts;
    const { incarnation, directoryId } = await notebook.lastIncarnation();
    this.own = {
      ...location,
      ...positionIn(map),
      startId: randomId(random).toString('hex'),
      directoryId,
      incarnation,
      phase: 'checking',
      isStopping: false,
    };
    this.subscriptions.push(bus.subscribe('client', nameSubject(cluster, nodeId), (message) => this.receive(message)));
    this.check = new NameCheck(this.parts, this.own);
    try {
      await this.check.run(() => this.send([nameSubject, nameRelaySubject]));
      this.update({ phase: 'opening' });
    } catch (error) {
      this.release();
      throw error;
    } finally {
      this.check = undefined;
    }
  }

  /** Allocates this start's incarnation, and announces it from now on. Requires `acquire`. */
  async beginIncarnation(): Promise<number> {
    const { bus, cluster, notebook } = this.parts;
    assert(this.own?.phase === 'opening', 'a node acquires its name before it starts');
    const { startId, directoryId = startId } = this.own;
    const incarnation = await notebook.nextIncarnation(directoryId);
    this.update({ phase: 'running', incarnation, directoryId });
    this.subscriptions.push(bus.subscribe('client', nameRelaySubject(cluster, '*'), (message) => this.relay(message)));
    bus.onConnectionChange((lane, isConnected) => {
      if (lane === 'client' && isConnected) this.send([nameSubject]);
    });
    this.announce();
    return incarnation;
  }

  onMap(map: ClusterMap): void {
    this.update(positionIn(map));
  }

  release(): void {
    this.own = undefined;
    this.timer?.cancel();
    for (const subscription of this.subscriptions.splice(0)) subscription.unsubscribe();
  }

  private update(fields: Partial<Claimant>): void {
    this.own &&= { ...this.own, ...fields };
  }

  private announce(): void {
    this.send([nameSubject]);
    this.timer = this.parts.clock.after(announceEveryMs, () => this.announce());
  }

  private send(subjects: readonly (typeof nameSubject)[], inResponseTo?: string): void {
    const { bus, cluster, nodeId, stopping } = this.parts;
    if (this.own === undefined || !bus.isConnected('client')) return;
    const claim = { ...this.own, isStopping: stopping?.aborted === true, inResponseTo };
    for (const subject of subjects) bus.publish('client', subject(cluster, nodeId), encodeClaim(claim));
  }

  private relay({ subject, payload }: BusMessage): void {
    const { bus, cluster, nodeId } = this.parts;
    const claimed = subject.slice(subject.lastIndexOf('.') + 1);
    if (isNodeId(claimed) && claimed !== nodeId && payload.length <= bus.maxPayloadBytes)
      bus.publish('client', nameSubject(cluster, claimed as NodeId), payload);
  }

  private receive({ payload }: BusMessage): void {
    const { own } = this;
    const other = decodeClaim(payload);
    if (own === undefined || other === undefined || other.startId === own.startId) return;
    if (supersedes(other, own)) {
      this.release();
      this.parts.onFatal(new SupersededError(this.parts.nodeId, describeProcess(other, own)));
    } else if (other.inResponseTo === own.startId) this.check?.onResponse(other);
    else if (other.inResponseTo === undefined && mayShareCluster(other, own)) this.respondTo(other.startId);
  }

  private respondTo(to: string): void {
    const atMs = this.parts.clock.nowMs();
    if (to === this.lastResponse.to && atMs - this.lastResponse.atMs < duplicateWithinMs) return;
    this.lastResponse = { to, atMs };
    this.send([nameSubject, nameRelaySubject], to);
  }
}

/** A node of an earlier generation is left to `generations.ts`, which also records its exclusion on disk. */
function supersedes(other: Claimant, own: Claimant): boolean {
  if (own.phase !== 'running' || other.phase !== 'running') return false;
  if (other.clusterId !== own.clusterId || other.generation !== own.generation) return false;
  return outranks(other, own);
}
