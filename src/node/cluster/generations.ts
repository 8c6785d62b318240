/**
 * Fences off nodes of an ended generation. Each forced recovery begins a new generation of the cluster. The nodes that
 * it removed may come back and form a majority of the old Raft configurations. So a starting node asks for a later
 * generation before it votes or serves, and the nodes of a recovered cluster announce theirs. In a cluster that was
 * never recovered, no node listens for the request or announces anything.
 *
 * The subjects contain no cluster id, because a removed node may be of an older release. The map in a response has it.
 */
import { type Clock, emptyBytes, type NodeId, RingraftError, supports, type Timer } from '../../base/index.js';
import { type Bus, type BusSubscription, gather } from '../../protocol/transport/index.js';
import {
  type ClusterMap,
  clusterIdOf,
  generationAnnouncementSubject,
  generationOf,
  generationSubject,
  inParts,
  isForeignMap,
  isLowerRank,
  isSuperseded,
  levelOf,
  type RecoveryRank,
  rankOf,
  withWholeBuckets,
} from '../../protocol/wire/index.js';
import { checkMap } from './map-changes.js';

const askEveryMs = 50;
const maxForeignRanks = 64;
const maxWaitMs = 1000;
/**
 * A single "no responders" is not trusted, because a NATS server learns of subscriptions on other servers with a delay.
 */
const noRespondersBelieved = 2;
const minAnnounceEveryMs = 1000;
/** Every node hears every announcement, so a larger cluster announces more rarely. */
const announceEveryMsPerNode = 200;

const encodeGeneration = (map: ClusterMap): Buffer => Buffer.from(rankOf(map).join(' '));

function decodeGeneration(payload: Buffer): RecoveryRank {
  const [generation = 0, lostNodes = 0, atMs = 0] = payload.toString('latin1').split(' ', 3).map(Number);
  return [generation, lostNodes, atMs];
}

/** The error with which an excluded node refuses to start. */
export function exclusionOf(nodeId: NodeId, { cluster }: ClusterMap, generation: number): RingraftError {
  const message = `cluster ${cluster} was recovered without ${nodeId} (generation ${generation}): move its data directory away, and start it empty`;
  return new RingraftError('CONFIG', message);
}

/**
 * Whether the node may enter the later generation with its data. It may not if it has seen a split since the recovery
 * surveyed the replicas, because it then has a shard that the later map lacks.
 */
export function mayEnter(nodeId: NodeId, own: ClusterMap, { recovery }: ClusterMap): boolean {
  if (recovery?.generation !== generationOf(own) + 1) return false;
  return recovery.survivors.includes(nodeId) && own.shards.length <= recovery.shardCount;
}

/**
 * Saves the later map for the node's next start. If the recovery excluded the node, records that instead and throws
 * CONFIG.
 */
export async function enterOrRefuse(
  nodeId: NodeId,
  own: ClusterMap,
  later: ClusterMap,
  saveMap: (map: ClusterMap) => Promise<void>,
): Promise<void> {
  if (mayEnter(nodeId, own, later)) return saveMap(later);
  await saveMap({ ...own, supersededBy: generationOf(later) });
  throw exclusionOf(nodeId, own, generationOf(later));
}

function mapIn(payload: Buffer): ClusterMap | undefined {
  try {
    const map = withWholeBuckets(JSON.parse(payload.toString()) as ClusterMap);
    checkMap(map);
    return map;
  } catch {
    return undefined;
  }
}

export type GenerationParts = { readonly bus: Bus; readonly clock: Clock };

export class GenerationCheck {
  constructor(private readonly parts: GenerationParts) {}

  /** Returns a map of a later generation than `own`, or undefined if no node sent one in time. */
  async findLater(own: ClusterMap, onForeign?: (map: ClusterMap) => void): Promise<ClusterMap | undefined> {
    const { bus, clock } = this.parts;
    // Null stands for "no responders".
    const responses = await gather(bus, clock, {
      subject: generationSubject(own.cluster),
      payload: encodeGeneration(own),
      timeoutMs: maxWaitMs,
      resendIntervalMs: askEveryMs,
      joinsParts: true,
      ignoresDenial: true,
      parse: ({ payload, noResponders }) => {
        if (noResponders) return null;
        const map = mapIn(payload);
        if (map !== undefined && isForeignMap(map, clusterIdOf(own))) onForeign?.(map);
        return map !== undefined && isSuperseded(own, map) ? map : undefined;
      },
      waitMsAfter: (later, count) => (later !== null || count >= noRespondersBelieved ? 0 : undefined),
    });
    return responses.at(-1) ?? undefined;
  }
}

/**
 * Whether to ask for a later generation at startup. A node whose saved map predates the feature level of forced
 * recovery does not ask, and learns of a recovery from the announcements shortly after it starts.
 */
export const mayBeRecovered = (map: ClusterMap): boolean => supports(levelOf(map), 'forcedRecovery');

export type GenerationWatchParts = GenerationParts & {
  readonly map: () => ClusterMap;
  readonly onLater: (map: ClusterMap) => void;
};

/** Watches for a later generation and announces this node's own, which is constant for one incarnation. */
export class GenerationWatch {
  private readonly subscriptions: BusSubscription[] = [];
  private timer: Timer | undefined;
  private isAsking = false;
  /** The announcements of other clusters with the same name, which need not be asked again. */
  private readonly foreign = new Set<string>();

  constructor(private readonly parts: GenerationWatchParts) {}

  start(): void {
    const { bus, map } = this.parts;
    const { cluster } = map();
    const rank = rankOf(map());
    this.subscriptions.push(
      bus.subscribe('client', generationAnnouncementSubject(cluster), ({ payload }) => {
        if (isLowerRank(rank, decodeGeneration(payload)) && !this.foreign.has(payload.toString())) void this.ask();
      }),
    );
    if (generationOf(map()) === 0) return;
    this.subscriptions.push(
      bus.subscribe('client', generationSubject(cluster), ({ payload, replyTo }) => {
        if (replyTo === undefined) return;
        const isBehind = isLowerRank(decodeGeneration(payload), rank);
        const answer = isBehind ? Buffer.from(JSON.stringify(map())) : emptyBytes;
        for (const part of inParts(answer, bus.maxPayloadBytes, {})) bus.publish('client', replyTo, part);
      }),
    );
    this.announce();
  }

  stop(): void {
    this.timer?.cancel();
    for (const subscription of this.subscriptions.splice(0)) subscription.unsubscribe();
  }

  private announce(): void {
    const { bus, clock, map } = this.parts;
    bus.publish('client', generationAnnouncementSubject(map().cluster), encodeGeneration(map()));
    const everyMs = Math.max(minAnnounceEveryMs, announceEveryMsPerNode * map().nodes.length);
    this.timer = clock.after(everyMs, () => this.announce());
  }

  private async ask(): Promise<void> {
    if (this.isAsking) return;
    this.isAsking = true;
    const onForeign = (map: ClusterMap): void => {
      if (this.foreign.size < maxForeignRanks) this.foreign.add(encodeGeneration(map).toString());
    };
    // The bus is closed if the node stops meanwhile.
    const later = await new GenerationCheck(this.parts).findLater(this.parts.map(), onForeign).catch(() => undefined);
    this.isAsking = false;
    if (later !== undefined && this.subscriptions.length > 0) this.parts.onLater(later);
  }
}
