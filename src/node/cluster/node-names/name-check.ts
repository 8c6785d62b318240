/**
 * The check with which a starting process finds out whether another process has its node's name. Besides sending
 * claims, it probes the node's admin subject: "no responders" there ends an ordinary start's check early.
 *
 * Invariants:
 * 1. Only a response to this process counts, so a delayed message of a dead predecessor refuses no start.
 * 2. The check passes only after every rival has fallen silent. An outranked rival may have finished its own check
 *    before it heard of this process.
 * 3. Time is counted in ticks with a NATS connection, so a pause or an outage of this process is not taken for silence.
 */
import { type NodeId, RingraftError } from '../../../base/index.js';
import { type BusRuntime, NodeCalls } from '../../../protocol/transport/index.js';
import { adminSubject, type NodeResponse } from '../../../protocol/wire/index.js';
import { type Claimant, describeProcess, mayShareCluster, outranks } from './claimant.js';

const tickMs = 50;
const probeIntervalMs = 200;
/** A NATS server learns of subscriptions on other servers with a delay, so one "no responders" is not trusted. */
const minNoResponders = 2;
/** How long a subscriber may be silent before it counts as dead. NATS keeps subscriptions for a while after a power loss. */
const rivalTimeoutMs = 1000;
/** A process with an empty directory waits longer, because its takeover discards the other one's replicas. */
const emptyNodeRivalTimeoutMs = 3000;

export type NameCheckDeps = Pick<BusRuntime, 'bus' | 'clock' | 'logger'> & {
  readonly cluster: string;
  readonly nodeId: NodeId;
  readonly stopping?: AbortSignal;
};

export class NameCheck {
  private elapsedMs = 0;
  private noResponders = 0;
  private rivalLastSeenMs: number | undefined;
  private winningRival: Claimant | undefined;
  private wake = (): void => {};

  constructor(
    private readonly deps: NameCheckDeps,
    private readonly self: Claimant,
  ) {}

  /** Resolves if the name is free. Rejects with LOCKED if it is not, and with CLOSED if `stopping` is aborted. */
  async run(sendClaim: () => void): Promise<void> {
    const { bus, clock, cluster, nodeId, stopping } = this.deps;
    using calls = new NodeCalls(this.deps);
    while (this.winningRival === undefined && !this.isNameFree) {
      if (this.elapsedMs < minNoResponders * tickMs || this.elapsedMs % probeIntervalMs === 0) {
        sendClaim();
        calls.call(adminSubject(cluster, nodeId), { op: 'founding' }, (response) => this.onAdminResponse(response));
      }
      await new Promise<void>((resolve) => {
        this.wake = resolve;
        clock.after(tickMs, resolve);
      });
      if (stopping?.aborted === true) throw new RingraftError('CLOSED', 'stopped while checking the name of the node');
      if (bus.isConnected('client')) this.elapsedMs += tickMs;
    }
    if (this.winningRival === undefined) return;
    const rivalDescription = describeProcess(this.winningRival, this.self);
    throw new RingraftError(
      'LOCKED',
      `node ${nodeId} of cluster ${cluster} is already running as ${rivalDescription}. Stop that process first, or start this one with another name, an empty directory and --join`,
    );
  }

  /** Handles a response to this process's claim. */
  onResponse(rival: Claimant): void {
    if (!mayShareCluster(this.self, rival)) return;
    const keepsName =
      rival.phase === 'checking' ? outranks(rival, this.self) : !rival.isStopping || this.isBootstrapping;
    if (keepsName) this.winningRival ??= rival;
    else if (this.rivalLastSeenMs === undefined)
      this.deps.logger.warn(
        {},
        `waiting for ${describeProcess(rival, this.self)} to release the name of this node: this process starts once that one has ended`,
      );
    this.rivalLastSeenMs = this.elapsedMs;
  }

  private get isNameFree(): boolean {
    if (this.rivalLastSeenMs === undefined && this.noResponders >= minNoResponders) return true;
    const mayDisplaceData = this.self.incarnation === 0 && this.noResponders < minNoResponders;
    return this.elapsedMs - (this.rivalLastSeenMs ?? 0) >= (mayDisplaceData ? emptyNodeRivalTimeoutMs : rivalTimeoutMs);
  }

  /** Such a process must not succeed a rival, because it would create the initial replicas under the same ids again. */
  private get isBootstrapping(): boolean {
    return this.self.epoch === 0 && this.self.incarnation === 0;
  }

  private onAdminResponse({ noResponders }: NodeResponse): void {
    this.noResponders = noResponders ? this.noResponders + 1 : 0;
    if (noResponders && this.isNameFree) this.wake();
  }
}
