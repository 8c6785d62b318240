/**
 * Polls the wall clocks of peers for `ClusterTime`, and logs a wrong local clock. The request is a clock exchange with
 * no shards, which a peer answers with its wall clock.
 *
 * Invariant: only a response with a short round trip counts as a reading. A delayed message would make its sender's
 * clock seem behind.
 */
import type { ByteReader, Logger, NodeId, Timer } from '../../../base/index.js';
import { type ClusterTime, clockToleranceMs } from './cluster-time.js';
import { type LeaderlessPeers, PeerRequest } from './peers.js';
import type { PreferenceList } from './preference-list.js';

const tickMs = 1000;
const routineIntervalMs = 30_000;
const maxRoundTripMs = clockToleranceMs / 2;
/**
 * In a large cluster, a node polls only this many of the first nodes on the ring, and the nodes that it shares shards
 * with.
 */
const maxPolledPeers = 6;

export type ClockPollDeps = {
  readonly clusterTime: ClusterTime;
  readonly logger: Logger;
  readonly peers: LeaderlessPeers;
  readonly preferenceList: PreferenceList;
};

export class ClockPoll {
  private timer: Timer | undefined;
  private readonly inFlight = new Set<NodeId>();
  private polledAtMs = Number.NEGATIVE_INFINITY;
  /** The offset of the local wall clock from the monotonic one at the last poll. */
  private polledOffsetMs = Number.NaN;
  /** The writes that wait for the poll after a start or a clock jump; undefined if no such poll is in flight. */
  private waitingActions: (() => void)[] | undefined = [];
  private wasClockWrong = false;
  private isCheckDue = false;

  constructor(private readonly deps: ClockPollDeps) {
    deps.clusterTime.onLocalClockOverruled = () => this.pollSoonIfJumped();
  }

  get counters(): Readonly<Record<string, number>> {
    return { clockErrorMs: this.deps.clusterTime.errorMs };
  }

  start(): void {
    this.timer = this.deps.clusterTime.localClock.after(tickMs, () => this.start());
    this.tick();
  }

  stop(): void {
    this.timer?.cancel();
    this.timer = undefined;
  }

  private tick(): void {
    const { clusterTime, preferenceList } = this.deps;
    this.check();
    clusterTime.updatePeers(preferenceList.otherNodes);
    const isDue = clusterTime.localClock.nowMs() - this.polledAtMs >= routineIntervalMs;
    if (isDue || !clusterTime.isConfirmed || clusterTime.errorMs !== 0) this.pollAll();
    this.logClockState();
  }

  private get hasWallClockJumped(): boolean {
    const { localClock } = this.deps.clusterTime;
    return !(Math.abs(localClock.wallMs() - localClock.nowMs() - this.polledOffsetMs) <= clockToleranceMs);
  }

  /**
   * Polls at once if the local clock has jumped, because all clocks may have, as when a machine resumes. Returns false
   * while that poll or the first one is in flight; see `afterPoll`.
   */
  check(): boolean {
    if (this.hasWallClockJumped) {
      this.waitingActions ??= [];
      this.pollAll();
    }
    return this.waitingActions === undefined;
  }

  private pollSoonIfJumped(): void {
    if (this.isCheckDue || !this.hasWallClockJumped) return;
    this.isCheckDue = true;
    this.deps.clusterTime.defer(() => {
      this.isCheckDue = false;
      if (this.timer !== undefined) this.check();
    });
  }

  afterPoll(action: () => void): void {
    if (this.waitingActions === undefined) action();
    else this.waitingActions.push(action);
  }

  /** Polls the peer if the time in its message does not match the last reading of its clock. */
  onPeerTime(node: NodeId, wallMs: number): void {
    if (!this.deps.clusterTime.matchesLastReading(node, wallMs)) this.poll([node]);
  }

  /**
   * Called before a vote request is sent to the node. The node responds in order, so its clock is read before its vote
   * can elect a leader. A poll that is already in flight does not count, because it may have been lost.
   */
  pollBeforeVoteRequest(node: NodeId): void {
    if (!this.deps.clusterTime.isConfirmed) this.requestPeerClock(node);
  }

  private pollAll(): void {
    const { clusterTime, preferenceList } = this.deps;
    const { otherNodes } = preferenceList;
    this.polledAtMs = clusterTime.localClock.nowMs();
    this.polledOffsetMs = clusterTime.localClock.wallMs() - this.polledAtMs;
    this.poll([...otherNodes.slice(0, maxPolledPeers), ...clusterTime.peersWithReadings]);
    clusterTime.updatePeers(otherNodes);
    this.releaseWaiting();
  }

  /** Polls these nodes, and also those whose clocks were off the median. */
  poll(nodes: readonly NodeId[]): void {
    const { clusterTime, preferenceList } = this.deps;
    const isDue = (node: NodeId): boolean => node !== preferenceList.nodeId && !this.inFlight.has(node);
    if (!nodes.some(isDue)) return;
    for (const node of [...nodes, ...clusterTime.discardOutlierReadings()])
      if (isDue(node)) this.requestPeerClock(node);
  }

  private requestPeerClock(node: NodeId): void {
    const { clusterTime, peers } = this.deps;
    const requestedMs = clusterTime.localClock.nowMs();
    const recordResponse = (response: ByteReader): void => {
      const roundTripMs = clusterTime.localClock.nowMs() - requestedMs;
      if (roundTripMs <= maxRoundTripMs)
        clusterTime.recordReading(node, response.uint53(), requestedMs + roundTripMs / 2);
    };
    this.inFlight.add(node);
    peers.sendRequest(
      node,
      PeerRequest.Clocks,
      (writer) => {
        writer.uint53(clusterTime.localClock.wallMs());
        writer.varint(0);
      },
      (response) => {
        this.inFlight.delete(node);
        if (typeof response !== 'string') recordResponse(response);
        this.releaseWaiting();
      },
      // Writes do not wait for a distant peer, but its response is still a reading.
      maxRoundTripMs / 2,
      recordResponse,
    );
  }

  private releaseWaiting(): void {
    const {
      waitingActions,
      deps: { clusterTime },
    } = this;
    const isAgreed = clusterTime.isConfirmed && clusterTime.errorMs === 0;
    if (waitingActions === undefined || (this.inFlight.size > 0 && !isAgreed)) return;
    this.waitingActions = undefined;
    for (const action of waitingActions) action();
  }

  private logClockState(): void {
    const { clusterTime, logger } = this.deps;
    const { errorMs } = clusterTime;
    if (this.wasClockWrong === (errorMs !== 0)) return;
    this.wasClockWrong = errorMs !== 0;
    if (this.wasClockWrong)
      logger.warn(
        { errorMs },
        'the wall clock of this node is wrong, so the node uses the time of the other nodes: correct the clock',
      );
    else logger.info({}, "the wall clock of this node agrees with the cluster's again");
  }
}
