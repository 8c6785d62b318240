/**
 * Keeps a node's name to one process (docs/internals/recovery.md, "Node names"). A starting process claims the
 * name, and is refused if another one has it. If a pause or a partition has let two processes run, one exits when they
 * meet.
 *
 * Invariants:
 * 1. A process saves no map and takes no incarnation before it has the name, so a refused one displaces nothing.
 * 2. Of two running processes, the one with the higher incarnation stays, because the peers drop the other's messages.
 * 3. The other nodes relay the claims of a start and their responses. Two processes that reach the cluster but not each
 *    other would otherwise displace each other at every restart.
 * 4. Only a response to this process ends it. Any other claim may be from before a rollback of all disks.
 */
import { assert, isNodeId, type NodeId, type Random, randomId, type Timer } from '../../../base/index.js';
import type { BusMessage, BusSubscription } from '../../../protocol/transport/index.js';
import { type ClusterMap, nameClaimSubject, nameRelaySubject } from '../../../protocol/wire/index.js';
import type { NodeMetadata } from '../../../storage/state-machine/index.js';
import { SupersededError } from '../../multiraft/index.js';
import {
  type Claimant,
  clusterMapVersionOf,
  decodeClaim,
  describeProcess,
  encodeClaim,
  mayShareCluster,
  type NameClaimMessage,
  outranks,
  type ProcessLocation,
} from './claimant.js';
import { NameCheck, type NameCheckDeps } from './name-check.js';

const announceIntervalMs = 1000;
/** A claim arrives once through every relay. Copies within this time get one response. */
const duplicateWithinMs = 25;

export type NameClaimDeps = NameCheckDeps & {
  readonly random: Random;
  readonly nodeMetadata: Pick<NodeMetadata, 'lastIncarnation' | 'allocateIncarnation'>;
  readonly location: ProcessLocation;
  /** Called with a `SupersededError`. The node must stop at once. */
  readonly onFatal: (error: unknown) => void;
};

export class NameClaim {
  /** Undefined while this process neither has the name nor checks it. */
  private ownClaim: Claimant | undefined;
  private nameCheck: NameCheck | undefined;
  private readonly subscriptions: BusSubscription[] = [];
  private timer: Timer | undefined;
  private lastResponse = { to: '', atMs: 0 };

  constructor(private readonly deps: NameClaimDeps) {}

  /**
   * Takes the name in the cluster of `map`. Rejects with LOCKED if another process has it, and with CLOSED if `stopping`
   * is aborted.
   */
  async acquire(map: ClusterMap): Promise<void> {
    const { bus, cluster, nodeId, nodeMetadata, random, location } = this.deps;
    const { incarnation, directoryId } = await nodeMetadata.lastIncarnation();
    this.ownClaim = {
      ...location,
      ...clusterMapVersionOf(map),
      startId: randomId(random).toString('hex'),
      directoryId,
      incarnation,
      phase: 'checking',
      isStopping: false,
    };
    this.subscriptions.push(
      bus.subscribe('client', nameClaimSubject(cluster, nodeId), (message) => this.receive(message)),
    );
    this.nameCheck = new NameCheck(this.deps, this.ownClaim);
    try {
      await this.nameCheck.run(() => this.send([nameClaimSubject, nameRelaySubject]));
      this.updateOwnClaim({ phase: 'opening' });
    } catch (error) {
      this.release();
      throw error;
    } finally {
      this.nameCheck = undefined;
    }
  }

  /** Allocates this start's incarnation, and announces it from now on. Requires `acquire`. */
  async beginIncarnation(): Promise<number> {
    const { bus, cluster, nodeMetadata } = this.deps;
    assert(this.ownClaim?.phase === 'opening', 'a node acquires its name before it starts');
    const { startId, directoryId = startId } = this.ownClaim;
    const incarnation = await nodeMetadata.allocateIncarnation(directoryId);
    this.updateOwnClaim({ phase: 'running', incarnation, directoryId });
    this.subscriptions.push(bus.subscribe('client', nameRelaySubject(cluster, '*'), (message) => this.relay(message)));
    bus.onConnectionChange((lane, isConnected) => {
      if (lane === 'client' && isConnected) this.send([nameClaimSubject]);
    });
    this.announce();
    return incarnation;
  }

  onMap(map: ClusterMap): void {
    this.updateOwnClaim(clusterMapVersionOf(map));
  }

  release(): void {
    this.ownClaim = undefined;
    this.timer?.cancel();
    for (const subscription of this.subscriptions.splice(0)) subscription.unsubscribe();
  }

  private updateOwnClaim(fields: Partial<Claimant>): void {
    this.ownClaim &&= { ...this.ownClaim, ...fields };
  }

  private announce(): void {
    this.send([nameClaimSubject]);
    this.timer = this.deps.clock.after(announceIntervalMs, () => this.announce());
  }

  private send(subjects: readonly (typeof nameClaimSubject)[], inResponseTo?: string): void {
    const { bus, cluster, nodeId, stopping } = this.deps;
    if (this.ownClaim === undefined || !bus.isConnected('client')) return;
    const claim = { ...this.ownClaim, isStopping: stopping?.aborted === true, inResponseTo };
    for (const subject of subjects) bus.publish('client', subject(cluster, nodeId), encodeClaim(claim));
  }

  private relay({ subject, payload }: BusMessage): void {
    const { bus, cluster, nodeId } = this.deps;
    const claimedNodeId = subject.slice(subject.lastIndexOf('.') + 1);
    if (isNodeId(claimedNodeId) && claimedNodeId !== nodeId && payload.length <= bus.maxPayloadBytes)
      bus.publish('client', nameClaimSubject(cluster, claimedNodeId as NodeId), payload);
  }

  private receive({ payload }: BusMessage): void {
    const { ownClaim } = this;
    const rival = decodeClaim(payload);
    if (ownClaim === undefined || rival === undefined || rival.startId === ownClaim.startId) return;
    if (supersedes(rival, ownClaim)) this.onHigherClaim(rival, ownClaim);
    else if (rival.inResponseTo === ownClaim.startId) this.nameCheck?.onResponse(rival);
    else if (rival.inResponseTo === undefined && mayShareCluster(rival, ownClaim)) this.respondTo(rival.startId);
  }

  private onHigherClaim(rival: NameClaimMessage, ownClaim: Claimant): void {
    if (!this.isResponse(rival)) {
      // A live rival responds to this claim.
      this.send([nameClaimSubject, nameRelaySubject]);
      return;
    }
    this.release();
    this.deps.onFatal(new SupersededError(this.deps.nodeId, describeProcess(rival, ownClaim)));
  }

  private isResponse({ inResponseTo }: NameClaimMessage): boolean {
    return inResponseTo === this.ownClaim?.startId;
  }

  private respondTo(to: string): void {
    const atMs = this.deps.clock.nowMs();
    if (to === this.lastResponse.to && atMs - this.lastResponse.atMs < duplicateWithinMs) return;
    this.lastResponse = { to, atMs };
    this.send([nameClaimSubject, nameRelaySubject], to);
  }
}

/** A node of an earlier generation is left to `generations.ts`, which also records its exclusion on disk. */
function supersedes(rival: Claimant, ownClaim: Claimant): boolean {
  if (ownClaim.phase !== 'running' || rival.phase !== 'running') return false;
  if (rival.clusterId !== ownClaim.clusterId || rival.generation !== ownClaim.generation) return false;
  return outranks(rival, ownClaim);
}
