/**
 * Fences off nodes of an ended generation. Each forced recovery begins a new generation of the cluster. The nodes that
 * it removed may come back and form a majority of the old Raft configurations. So a starting node asks for a later
 * generation before it votes or serves, and the nodes of a recovered cluster announce theirs. In a cluster that was
 * never recovered, no node listens for the request or announces anything.
 *
 * The subjects contain no cluster id, because the map of a removed node may have none. The map in a response has it.
 */
import { emptyBytes, type NodeId, RingraftError, type Timer } from '../../../base/index.js';
import { type BusRuntime, type BusSubscription, gather } from '../../../protocol/transport/index.js';
import {
  type ClusterMap,
  clusterIdOf,
  generationAnnouncementSubject,
  generationOf,
  generationSubject,
  isForeignMap,
  isLowerRecoveryRank,
  isSupersededByRecovery,
  type RecoveryRank,
  recoveryRankOf,
  splitIntoParts,
  withNormalizedBuckets,
} from '../../../protocol/wire/index.js';
import { assertMapInvariants } from '../map/map-changes.js';

const requestIntervalMs = 50;
const maxForeignAnnouncements = 64;
const maxWaitMs = 1000;
/**
 * A single "no responders" is not trusted, because a NATS server learns of subscriptions on other servers with a delay.
 */
const minNoResponders = 2;
const minAnnounceIntervalMs = 1000;
/** Every node hears every announcement, so a larger cluster announces more rarely. */
const announceIntervalPerNodeMs = 200;

const encodeGeneration = (map: ClusterMap): Buffer => Buffer.from(recoveryRankOf(map).join(' '));

function decodeGeneration(payload: Buffer): RecoveryRank {
  const [generation = 0, lostNodes = 0, atMs = 0] = payload.toString('latin1').split(' ', 3).map(Number);
  return [generation, lostNodes, atMs];
}

/** The error with which an excluded node refuses to start. */
export function exclusionError(nodeId: NodeId, { cluster }: ClusterMap, generation: number): RingraftError {
  const message = `cluster ${cluster} was recovered without ${nodeId} (generation ${generation}): move its data directory away, and start it empty`;
  return new RingraftError('CONFIG', message);
}

/**
 * Whether the node may enter the later generation with its data. It may not if it has seen a split since the recovery
 * surveyed the replicas, because it then has a shard that the later map lacks.
 */
export function canEnterGeneration(nodeId: NodeId, ownMap: ClusterMap, { recovery }: ClusterMap): boolean {
  if (recovery?.generation !== generationOf(ownMap) + 1) return false;
  return recovery.survivors.includes(nodeId) && ownMap.shards.length <= recovery.shardCount;
}

/**
 * Saves the later map for the node's next start. If the recovery excluded the node, records that instead and throws
 * CONFIG.
 */
export async function enterGeneration(
  nodeId: NodeId,
  ownMap: ClusterMap,
  laterMap: ClusterMap,
  saveMap: (map: ClusterMap) => Promise<void>,
): Promise<void> {
  if (canEnterGeneration(nodeId, ownMap, laterMap)) return saveMap(laterMap);
  await saveMap({ ...ownMap, supersededBy: generationOf(laterMap) });
  throw exclusionError(nodeId, ownMap, generationOf(laterMap));
}

function parseMap(payload: Buffer): ClusterMap | undefined {
  try {
    const map = withNormalizedBuckets(JSON.parse(payload.toString()) as ClusterMap);
    assertMapInvariants(map);
    return map;
  } catch {
    return undefined;
  }
}

export type GenerationDeps = Pick<BusRuntime, 'bus' | 'clock'>;

export class GenerationCheck {
  constructor(private readonly deps: GenerationDeps) {}

  /** Returns a map of a later generation than `ownMap`, or undefined if no node sent one in time. */
  async findLaterMap(ownMap: ClusterMap, onForeignMap?: (map: ClusterMap) => void): Promise<ClusterMap | undefined> {
    const { bus, clock } = this.deps;
    // Null stands for "no responders".
    const responses = await gather(bus, clock, {
      subject: generationSubject(ownMap.cluster),
      payload: encodeGeneration(ownMap),
      timeoutMs: maxWaitMs,
      resendIntervalMs: requestIntervalMs,
      joinsParts: true,
      ignoresDenial: true,
      parse: ({ payload, noResponders }) => {
        if (noResponders) return null;
        const map = parseMap(payload);
        if (map !== undefined && isForeignMap(map, clusterIdOf(ownMap))) onForeignMap?.(map);
        return map !== undefined && isSupersededByRecovery(ownMap, map) ? map : undefined;
      },
      waitMsAfter: (laterMap, count) => (laterMap !== null || count >= minNoResponders ? 0 : undefined),
    });
    return responses.at(-1) ?? undefined;
  }
}

export type GenerationWatchDeps = GenerationDeps & {
  readonly map: () => ClusterMap;
  readonly onLaterGeneration: (map: ClusterMap) => void;
};

/** Watches for a later generation and announces this node's own, which is constant for one incarnation. */
export class GenerationWatch {
  private readonly subscriptions: BusSubscription[] = [];
  private timer: Timer | undefined;
  private isChecking = false;
  /** The announcements of other clusters with the same name, which need not be asked again. */
  private readonly foreignAnnouncements = new Set<string>();

  constructor(private readonly deps: GenerationWatchDeps) {}

  start(): void {
    const { bus, map } = this.deps;
    const { cluster } = map();
    const rank = recoveryRankOf(map());
    this.subscriptions.push(
      bus.subscribe('client', generationAnnouncementSubject(cluster), ({ payload }) => {
        if (isLowerRecoveryRank(rank, decodeGeneration(payload)) && !this.foreignAnnouncements.has(payload.toString()))
          void this.checkForLaterGeneration();
      }),
    );
    if (generationOf(map()) === 0) return;
    this.subscriptions.push(
      bus.subscribe('client', generationSubject(cluster), ({ payload, replyTo }) => {
        if (replyTo === undefined) return;
        const isBehind = isLowerRecoveryRank(decodeGeneration(payload), rank);
        const response = isBehind ? Buffer.from(JSON.stringify(map())) : emptyBytes;
        for (const chunk of splitIntoParts(response, bus.maxPayloadBytes, {})) bus.publish('client', replyTo, chunk);
      }),
    );
    this.announce();
  }

  stop(): void {
    this.timer?.cancel();
    for (const subscription of this.subscriptions.splice(0)) subscription.unsubscribe();
  }

  private announce(): void {
    const { bus, clock, map } = this.deps;
    bus.publish('client', generationAnnouncementSubject(map().cluster), encodeGeneration(map()));
    const intervalMs = Math.max(minAnnounceIntervalMs, announceIntervalPerNodeMs * map().nodes.length);
    this.timer = clock.after(intervalMs, () => this.announce());
  }

  private async checkForLaterGeneration(): Promise<void> {
    if (this.isChecking) return;
    this.isChecking = true;
    const onForeignMap = (map: ClusterMap): void => {
      if (this.foreignAnnouncements.size < maxForeignAnnouncements)
        this.foreignAnnouncements.add(encodeGeneration(map).toString());
    };
    // The bus is closed if the node stops meanwhile.
    const laterMap = await new GenerationCheck(this.deps)
      .findLaterMap(this.deps.map(), onForeignMap)
      .catch(() => undefined);
    this.isChecking = false;
    if (laterMap !== undefined && this.subscriptions.length > 0) this.deps.onLaterGeneration(laterMap);
  }
}
