/**
 * Keeps a node's messages apart from those of other clusters with the same name, by putting the cluster id into its
 * internal subjects (docs/internals/recovery.md, "Cluster identity"). Its users name only plain subjects.
 *
 * Invariants:
 * 1. The node listens on the scoped subjects as soon as it knows the id.
 * 2. It sends on them only once all nodes listen there. Its map says so, or a peer's scoped message proves it.
 * 3. Soon after that it leaves the plain subjects, except for those that clients use. It never goes back.
 * 4. Every message on a scoped subject passes the `StartFence`, except for Raft envelopes, which confirm the starts. It
 *    holds none of the `unfencedKinds`.
 *
 * Only a node whose saved map has a format without scoped subjects starts on the plain ones, until the level has risen.
 */
import type { Clock, Timer } from '../../base/index.js';
import type {
  Bus,
  BusMessage,
  BusSubscription,
  Lane,
  LaneTraffic,
  PublishOptions,
  SubscribeOptions,
} from '../../protocol/transport/index.js';
import { trafficOf } from '../../protocol/transport/index.js';
import { type ClusterMap, clusterIdOf, scopedSubject, usesScopedSubjects } from '../../protocol/wire/index.js';
import type { StartFence } from './start-fence.js';

/** How long plain messages are still accepted, because the peers switch a moment later. */
const plainSubjectGraceMs = 2000;
const maxCachedSubjects = 4096;
/** The kinds of subjects that clients use too. */
const clientSubjectKinds: ReadonlySet<string> = new Set(['map', 'manager', 'admin', 'node', 'scan']);
/** The client subjects on which some requests are reserved for nodes. */
const partlyNodeOnlyKinds: ReadonlySet<string> = new Set(['manager', 'admin']);
/**
 * These never wait for a start to be confirmed, so that a node whose Raft lane is broken can still forward requests, or
 * leave them to its peers. A late one does no more than a client's late request.
 */
const unfencedKinds: ReadonlySet<string> = new Set(['map', 'node', 'scan', 'reception']);
const envelopeKinds: ReadonlySet<string> = new Set(['raft', 'raftpart']);

type FencedSubscription = {
  readonly lane: Lane;
  readonly subject: string;
  readonly kind: string;
  readonly handler: (message: BusMessage) => void;
  readonly options: SubscribeOptions | undefined;
  plainSubscription?: BusSubscription | undefined;
  scopedSubscription?: BusSubscription;
};

export class FencedBus implements Bus {
  readonly publishPieces?: NonNullable<Bus['publishPieces']>;
  private readonly subjectPrefix: string;
  private readonly subscriptions = new Set<FencedSubscription>();
  private readonly scopedSubjects = new Map<string, string>();
  private state: 'open' | 'overlapping' | 'closed';
  private overlapTimer: Timer | undefined;

  /** `clusterId` is that of the data directory, which may be ahead of the saved map. */
  constructor(
    private readonly bus: Bus,
    private readonly clock: Clock,
    map: ClusterMap,
    private readonly startFence: StartFence,
    private clusterId = clusterIdOf(map),
  ) {
    this.subjectPrefix = `_kv.${map.cluster}.`;
    this.state = usesScopedSubjects(map) ? 'closed' : 'open';
    if (bus.publishPieces === undefined) return;
    this.publishPieces = (lane, subject, chunks, replyTo) =>
      bus.publishPieces?.(lane, this.outgoingSubjectOf(subject), chunks, replyTo);
  }

  onMap(map: ClusterMap): void {
    if (this.clusterId === undefined) {
      this.clusterId = clusterIdOf(map);
      for (const listener of this.subscriptions) this.listenScoped(listener);
    }
    if (usesScopedSubjects(map)) this.switchToScopedSubjects();
  }

  stop(): void {
    this.overlapTimer?.cancel();
  }

  private switchToScopedSubjects(): void {
    if (this.state !== 'open') return;
    this.state = 'overlapping';
    this.overlapTimer = this.clock.after(plainSubjectGraceMs, () => {
      this.state = 'closed';
      for (const listener of this.subscriptions) {
        if (clientSubjectKinds.has(listener.kind)) continue;
        listener.plainSubscription?.unsubscribe();
        listener.plainSubscription = undefined;
      }
    });
  }

  /** The subject on which a message for `subject` is sent. */
  outgoingSubjectOf(subject: string): string {
    if (this.state === 'open' || this.clusterId === undefined || !subject.startsWith(this.subjectPrefix))
      return subject;
    let scoped = this.scopedSubjects.get(subject);
    if (scoped === undefined) {
      if (this.scopedSubjects.size >= maxCachedSubjects) this.scopedSubjects.clear();
      scoped = scopedSubject(subject, this.clusterId);
      this.scopedSubjects.set(subject, scoped);
    }
    return scoped;
  }

  publish(lane: Lane, subject: string, payload: Buffer, options?: PublishOptions): void {
    const outgoingSubject = this.outgoingSubjectOf(subject);
    const replyTo = this.startFence.noReplySubject;
    const lacksStartId = options?.replyTo === undefined && outgoingSubject !== subject;
    this.bus.publish(lane, outgoingSubject, payload, lacksStartId ? { ...options, replyTo } : options);
  }

  subscribe(
    lane: Lane,
    subject: string,
    handler: FencedSubscription['handler'],
    options?: FencedSubscription['options'],
  ): BusSubscription {
    if (!subject.startsWith(this.subjectPrefix)) return this.bus.subscribe(lane, subject, handler, options);
    const listener: FencedSubscription = { lane, subject, kind: subject.split('.')[2] as string, handler, options };
    this.subscriptions.add(listener);
    this.listenScoped(listener);
    this.listenPlain(listener);
    return {
      get refusal() {
        return listener.scopedSubscription?.refusal ?? listener.plainSubscription?.refusal;
      },
      unsubscribe: () => {
        this.subscriptions.delete(listener);
        listener.plainSubscription?.unsubscribe();
        listener.scopedSubscription?.unsubscribe();
      },
      drain: async () => {
        this.subscriptions.delete(listener);
        await Promise.all([listener.plainSubscription?.drain(), listener.scopedSubscription?.drain()]);
      },
    };
  }

  private listenPlain(listener: FencedSubscription): void {
    const { lane, subject, kind: subjectKind, handler, options } = listener;
    if (this.state === 'closed' && !clientSubjectKinds.has(subjectKind)) return;
    const markingHandler = (message: BusMessage): void =>
      handler(this.state === 'closed' ? { ...message, isFromOutside: true } : message);
    listener.plainSubscription = this.bus.subscribe(
      lane,
      subject,
      partlyNodeOnlyKinds.has(subjectKind) ? markingHandler : handler,
      options,
    );
  }

  private listenScoped(listener: FencedSubscription): void {
    const { lane, subject, kind: subjectKind, handler, options } = listener;
    if (this.clusterId === undefined) return;
    const scope = `@${this.clusterId}`;
    // A client proves nothing: its map may be from before a rollback of the whole cluster.
    const isFromPeer = !clientSubjectKinds.has(subjectKind);
    // A wildcard's handler identifies a transfer by its subject, which must not change in the middle of it.
    const isWildcard = subject.endsWith('*');
    const deliver = (message: BusMessage): void => {
      if (isFromPeer) this.switchToScopedSubjects();
      handler(isWildcard ? { ...message, subject: message.subject.replace(scope, '') } : message);
    };
    // The subscription may end while the fence holds a message.
    const deliverHeld = (message: BusMessage): void => {
      if (this.subscriptions.has(listener)) deliver(message);
    };
    const lateHandler = unfencedKinds.has(subjectKind) ? undefined : deliverHeld;
    const receive = envelopeKinds.has(subjectKind)
      ? deliver
      : (message: BusMessage): void => this.startFence.receive(message, deliver, lateHandler);
    listener.scopedSubscription = this.bus.subscribe(lane, scopedSubject(subject, this.clusterId), receive, options);
  }

  get maxPayloadBytes(): number {
    return this.bus.maxPayloadBytes;
  }

  get keepsStreams(): boolean {
    return this.bus.keepsStreams === true;
  }

  get streamDomain(): string | undefined {
    return this.bus.streamDomain;
  }

  get hasOldServer(): boolean {
    return this.bus.hasOldServer === true;
  }

  get cutsSubjectsAtSign(): boolean {
    return this.bus.cutsSubjectsAtSign === true;
  }

  get hasSingleServer(): boolean {
    return this.bus.hasSingleServer !== false;
  }

  traffic(lane: Lane): LaneTraffic {
    return trafficOf(this.bus, lane);
  }

  isConnected(lane: Lane): boolean {
    return this.bus.isConnected(lane);
  }

  deniedSubjects(lane: Lane): readonly string[] {
    return this.bus.deniedSubjects?.(lane) ?? [];
  }

  serverOf(lane: Lane): string | undefined {
    return this.bus.serverOf?.(lane);
  }

  onConnectionChange(listener: Parameters<Bus['onConnectionChange']>[0]): void {
    this.bus.onConnectionChange(listener);
  }

  onError(listener: Parameters<Bus['onError']>[0]): void {
    this.bus.onError(listener);
  }

  newInbox(): string {
    return this.startFence.newInbox();
  }

  flush(lane: Lane): Promise<void> {
    return this.bus.flush(lane);
  }

  close(): Promise<void> {
    return this.bus.close();
  }
}
