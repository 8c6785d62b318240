/**
 * Polls the wall clocks of peers for `ClusterTime`, and logs a wrong local clock. The request is a clock exchange with
 * no shards, which every release with leaderless buckets answers with its wall clock.
 *
 * Invariant: only a response with a short round trip counts as a reading. A delayed message would make its sender's
 * clock seem behind.
 */
import type { Logger, NodeId, Timer } from '../../../base/index.js';
import type { ByteReader } from '../crdt/bytes.js';
import { type ClusterTime, toleranceMs } from './cluster-time.js';
import { type LeaderlessPeers, PeerRequest } from './peers.js';
import type { PreferenceList } from './preference-list.js';

const tickMs = 1000;
const routineMs = 30_000;
const maxRoundTripMs = toleranceMs / 2;
/**
 * In a large cluster, a node polls only this many of the first nodes on the ring, and the nodes that it shares shards
 * with.
 */
const maxWitnesses = 6;

export type ClockPollParts = {
  readonly time: ClusterTime;
  readonly logger: Logger;
  readonly peers: LeaderlessPeers;
  readonly places: PreferenceList;
};

export class ClockPoll {
  private timer: Timer | undefined;
  private readonly inFlight = new Set<NodeId>();
  private polledAtMs = Number.NEGATIVE_INFINITY;
  /** The offset of the local wall clock from the monotonic one at the last poll. */
  private polledOffsetMs = Number.NaN;
  /** The writes that wait for the poll after a start or a clock jump; undefined if no such poll is in flight. */
  private waiting: (() => void)[] | undefined = [];
  private wasWrong = false;
  private isCheckDue = false;

  constructor(private readonly parts: ClockPollParts) {
    parts.time.onOverruled = () => this.checkSoon();
  }

  get counters(): Readonly<Record<string, number>> {
    return { clockErrorMs: this.parts.time.errorMs };
  }

  start(): void {
    this.timer = this.parts.time.local.after(tickMs, () => this.start());
    this.tick();
  }

  stop(): void {
    this.timer?.cancel();
    this.timer = undefined;
  }

  private tick(): void {
    const { time, places } = this.parts;
    this.check();
    time.review(places.others);
    const isDue = time.local.nowMs() - this.polledAtMs >= routineMs;
    if (isDue || !time.isConfirmed || time.errorMs !== 0) this.pollAll();
    this.report();
  }

  private get hasJumped(): boolean {
    const { local } = this.parts.time;
    return !(Math.abs(local.wallMs() - local.nowMs() - this.polledOffsetMs) <= toleranceMs);
  }

  /**
   * Polls at once if the local clock has jumped, because all clocks may have, as when a machine resumes. Returns false
   * while that poll or the first one is in flight; see `afterPoll`.
   */
  check(): boolean {
    if (this.hasJumped) {
      this.waiting ??= [];
      this.pollAll();
    }
    return this.waiting === undefined;
  }

  private checkSoon(): void {
    if (this.isCheckDue || !this.hasJumped) return;
    this.isCheckDue = true;
    this.parts.time.defer(() => {
      this.isCheckDue = false;
      if (this.timer !== undefined) this.check();
    });
  }

  afterPoll(action: () => void): void {
    if (this.waiting === undefined) action();
    else this.waiting.push(action);
  }

  /** Polls the peer if the time in its message does not match the last reading of its clock. */
  hear(node: NodeId, wallMs: number): void {
    if (!this.parts.time.isExpected(node, wallMs)) this.poll([node]);
  }

  /**
   * Called before a vote request is sent to the node. The node responds in order, so its clock is read before its vote
   * can elect a leader. A poll that is already in flight does not count, because it may have been lost.
   */
  beforeVote(node: NodeId): void {
    if (!this.parts.time.isConfirmed) this.read(node);
  }

  private pollAll(): void {
    const { time, places } = this.parts;
    const { others } = places;
    this.polledAtMs = time.local.nowMs();
    this.polledOffsetMs = time.local.wallMs() - this.polledAtMs;
    this.poll([...others.slice(0, maxWitnesses), ...time.peersRead]);
    time.review(others);
    this.release();
  }

  /** Polls these nodes, and also those whose clocks were off the median. */
  poll(nodes: readonly NodeId[]): void {
    const { time, places } = this.parts;
    const isDue = (node: NodeId): boolean => node !== places.nodeId && !this.inFlight.has(node);
    if (!nodes.some(isDue)) return;
    for (const node of [...nodes, ...time.takeOutliers()]) if (isDue(node)) this.read(node);
  }

  private read(node: NodeId): void {
    const { time, peers } = this.parts;
    const askedMs = time.local.nowMs();
    const note = (answer: ByteReader): void => {
      const tookMs = time.local.nowMs() - askedMs;
      if (tookMs <= maxRoundTripMs) time.noteReading(node, answer.long(), askedMs + tookMs / 2);
    };
    this.inFlight.add(node);
    peers.ask(
      node,
      PeerRequest.Clocks,
      (writer) => {
        writer.long(time.local.wallMs());
        writer.count(0);
      },
      (answer) => {
        this.inFlight.delete(node);
        if (typeof answer !== 'string') note(answer);
        this.release();
      },
      // Writes do not wait for a distant peer, but its response is still a reading.
      maxRoundTripMs / 2,
      note,
    );
  }

  private release(): void {
    const {
      waiting,
      parts: { time },
    } = this;
    const isAgreed = time.isConfirmed && time.errorMs === 0;
    if (waiting === undefined || (this.inFlight.size > 0 && !isAgreed)) return;
    this.waiting = undefined;
    for (const action of waiting) action();
  }

  private report(): void {
    const { time, logger } = this.parts;
    const { errorMs } = time;
    if (this.wasWrong === (errorMs !== 0)) return;
    this.wasWrong = errorMs !== 0;
    if (this.wasWrong)
      logger.warn(
        { errorMs },
        'the wall clock of this node is wrong, so the node uses the time of the other nodes: correct the clock',
      );
    else logger.info({}, "the wall clock of this node agrees with the cluster's again");
  }
}
