/**
 * Cluster bootstrap: decides how a node with an empty data directory starts. A founding node (one listed in the
 * configuration) creates its initial replicas under ids derived from the configuration, and must do so only once. A
 * node that had them and lost its disk would otherwise vote and acknowledge a second time under the same ids. So it
 * first asks whether the cluster exists.
 *
 * Invariants:
 * 1. A node never bootstraps once it has heard of an established cluster, meaning one whose system shard has a record.
 *    Nothing is served before that, so only established clusters have data.
 * 2. A node bootstraps only after every founding node has responded, because a silent one may be the only one that
 *    knows of the cluster, or of what this node acknowledged in it. It also requests the map first: all founding nodes
 *    (perhaps there is only one) may be empty while nodes that joined later hold the cluster.
 * 3. An interrupted first start resumes without asking, because it has asked before.
 * 4. No record is written until every founding node has durably created its initial replicas. An empty founding node
 *    that finds an established cluster has therefore lost its replicas, and only its own are missing.
 * 5. A node that has lost its state but not its log knows that the cluster exists. It reports that, and never
 *    bootstraps. If this holds for all founding nodes, no node can serve a map, so it continues with the founding map
 *    and its log, which contains the latest map.
 * 6. A cluster that the operator has declared replaced counts for none of this. Its successor always has an id, and
 *    counts, so the declaration may stay in a unit file.
 */

import {
  type Clock,
  emptyBytes,
  type Logger,
  levelFor,
  type NodeId,
  newestFeatureLevel,
  pause,
  type Random,
  RingraftError,
  supports,
  waitLogLevel,
} from '../../base/index.js';
import type { Bus, BusMessage } from '../../protocol/transport/index.js';
import {
  type AdminAnswer,
  adminSubject,
  type ClusterMap,
  errorAnswer,
  type FoundingAnswer,
  isForeignMap,
  joiningParts,
  mapSubject,
  withWholeBuckets,
} from '../../protocol/wire/index.js';
import type { FirstStart } from '../../storage/state-machine/index.js';
import { type DirectoryMarks, foreignDirectory, ownSubject, scopeOf } from './directory-marks.js';
import { FoundingId } from './founding-id.js';
import { FoundingStates } from './founding-states.js';
import { withFirstLeaders } from './leaders/packing.js';
import { shardOverflow } from './map-size.js';
import { idOrNone } from './strays/census.js';
import { ClusterChoice } from './strays/cluster-choice.js';

const askEveryMs = 100;
const firstLogMs = 3000;
const logEveryMs = 10_000;

export type BootstrapResult = { readonly map: ClusterMap; readonly mayFound: boolean };

export type BootstrapParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly nodeId: NodeId;
  /** How far the node's first start got in an earlier incarnation. */
  readonly reached: FirstStart;
  /** The node's log has data, even if its state is empty. */
  readonly hasData?: boolean;
  /** The map computed from the configuration, with epoch 0. */
  readonly founding: ClusterMap;
  readonly directory?: DirectoryMarks;
  /** Generates the cluster id. Without it, the node bootstraps as release 0.3 does. */
  readonly random?: Random;
  readonly highestLevel?: number | undefined;
  /** The ids of the clusters that the new one replaces. */
  readonly replaces?: readonly string[] | undefined;
  readonly stopping?: AbortSignal;
};

/**
 * Resolves with the map to start from, waiting as long as it takes to be certain. Rejects with CLOSED if `stopping` is
 * aborted, and with CONFIG if a new cluster would have more shards than the NATS server's `max_payload` allows.
 */
export async function decideBeginning(parts: BootstrapParts): Promise<BootstrapResult> {
  const { reached, founding } = parts;
  if (reached !== 'none') return { map: withId(founding, scopeOf(parts.directory)), mayFound: reached === 'begun' };
  const inquiry = new ClusterDiscovery(parts);
  try {
    const beginning = await inquiry.run();
    const overflow = beginning.mayFound ? shardOverflow(founding.shards.length, parts.bus.maxPayloadBytes) : undefined;
    if (overflow === undefined) return beginning;
    throw new RingraftError('CONFIG', `${overflow.message}, or configure fewer shards`);
  } finally {
    inquiry.close();
  }
}

const withId = (map: ClusterMap, foundingId: string | undefined): ClusterMap =>
  foundingId === undefined ? map : withFirstLeaders({ ...map, foundingId });

class ClusterDiscovery {
  private readonly id: FoundingId;
  private readonly states: FoundingStates;
  private readonly choice: ClusterChoice;
  private readonly inbox: string;
  private readonly subscriptions;
  /** A map of the cluster that this node knows to be its own. */
  private map: ClusterMap | undefined;
  /** No node serves a map, or the one that responded has no established map of this node's cluster. */
  private isMapMissing = false;

  constructor(private readonly parts: BootstrapParts) {
    const { bus, founding, nodeId, random, highestLevel = newestFeatureLevel } = parts;
    const mayHaveId = supports(Math.min(highestLevel, founding.settings.level || highestLevel), 'scopedSubjects');
    if (this.isReplacing && !mayHaveId) {
      const problem = `--replace-cluster requires feature level ${levelFor('scopedSubjects')}`;
      throw new RingraftError(
        'CONFIG',
        `${problem}: unset RINGRAFT_MAX_LEVEL, or stop the old nodes and omit the flag`,
      );
    }
    this.choice = new ClusterChoice(parts, founding.cluster);
    this.states = new FoundingStates(bus, founding, nodeId, (response) => this.isForeignResponse(response));
    this.id = new FoundingId(founding, nodeId, this.states.responses, mayHaveId ? random : undefined);
    this.inbox = bus.newInbox();
    this.subscriptions = [
      bus.subscribe('client', adminSubject(founding.cluster, nodeId), (message) => this.tell(message)),
      bus.subscribe(
        'client',
        this.inbox,
        joiningParts((message) => this.hearMap(message)),
      ),
    ];
  }

  close(): void {
    this.choice.close();
    this.states.close();
    for (const subscription of this.subscriptions) subscription.unsubscribe();
  }

  async run(): Promise<BootstrapResult> {
    const { bus, clock, founding, stopping } = this.parts;
    const word = new WaitLogger(this.parts, () => this.states.heard);
    for (;;) {
      const decided = this.decide();
      if (decided !== undefined) return decided;
      word.say('waiting for the other founding nodes to confirm that no cluster exists yet');
      this.states.ask();
      if (!this.knowsCluster) this.choice.ask(founding.nodes.map(({ id }) => id));
      bus.publish('client', ownSubject(mapSubject(founding.cluster), this.scope), emptyBytes, { replyTo: this.inbox });
      await pause(clock, askEveryMs);
      if (stopping?.aborted === true)
        throw new RingraftError('CLOSED', 'stopped while waiting for the other founding nodes');
    }
  }

  private decide(): BootstrapResult | undefined {
    const { founding, nodeId, logger, directory, hasData = false } = this.parts;
    const map = this.knowsCluster ? this.map : this.choice.chosen;
    if (map !== undefined) {
      logger.warn(
        { epoch: map.epoch },
        `cluster ${founding.cluster} exists; ${nodeId} has no data and starts empty: its replicas are rebuilt from the other nodes. If it should have data, check --data`,
      );
      return { map, mayFound: false };
    }
    if (hasData) {
      const isAsked = this.isMapMissing && this.states.isEach((state) => state !== 'new');
      return isAsked ? { map: withId(founding, scopeOf(directory)), mayFound: false } : undefined;
    }
    const isVacant = this.knowsCluster || this.choice.isVacant;
    const isNew = isVacant && this.isMapMissing && this.states.isEach((state) => state !== 'established');
    const id = isNew ? this.id.decide() : null;
    if (id === null) return undefined;
    if (directory?.clusterId !== undefined && directory.clusterId !== id)
      throw new RingraftError('CONFIG', foreignDirectory(founding.cluster, directory.clusterId));
    return { map: withId(founding, id), mayFound: true };
  }

  /** The id of this node's cluster, if that is known to use scoped subjects. */
  private get scope(): string | undefined {
    return scopeOf(this.parts.directory);
  }

  private isForeignResponse({ founding, clusterId }: FoundingAnswer): boolean {
    // Release 0.3 names no id. If its cluster is not the replaced one, its map prevents the bootstrap.
    if (clusterId === undefined ? this.isReplacing : this.parts.replaces?.includes(clusterId ?? '')) return true;
    return founding === 'established' && this.scope !== undefined && clusterId !== this.scope;
  }

  private get isReplacing(): boolean {
    return (this.parts.replaces?.length ?? 0) > 0;
  }

  private get ownId(): string | undefined {
    return this.parts.directory?.clusterId;
  }

  /** An empty node that knows no id has to choose a cluster. */
  private get knowsCluster(): boolean {
    return this.ownId !== undefined || this.parts.hasData === true;
  }

  /** Responds to the same inquiry from another founding node. */
  private tell({ payload, replyTo }: BusMessage): void {
    if (replyTo === undefined) return;
    const own: FoundingAnswer = this.parts.hasData
      ? { founding: 'established', clusterId: this.parts.directory?.clusterId }
      : { founding: 'new', clusterId: this.id.reported };
    const answer = bootstrapResponse(payload, own);
    this.parts.bus.publish('client', replyTo, Buffer.from(JSON.stringify(answer)));
  }

  private hearMap({ payload, noResponders }: BusMessage): void {
    if (noResponders) {
      this.isMapMissing = true;
      return;
    }
    try {
      const { map } = JSON.parse(payload.toString()) as { readonly map?: ClusterMap };
      if (map === undefined || !(map.epoch > 0) || this.parts.replaces?.includes(idOrNone(map)))
        this.isMapMissing = true;
      else if (!this.knowsCluster) this.choice.offer(withWholeBuckets(map));
      else if (!isForeignMap(map, this.ownId)) this.map = withWholeBuckets(map);
    } catch {
      // The request is repeated soon.
    }
  }
}

export type RollCallParts = Omit<BootstrapParts, 'reached'> & {
  /** Returns false once the caller no longer needs the result. */
  readonly goesOn: () => boolean;
};

/**
 * Resolves with true once every founding node has created its initial replicas, or with false if `goesOn` ends the
 * wait.
 */
export async function allHaveBegun({ bus, clock, logger, nodeId, founding, goesOn }: RollCallParts): Promise<boolean> {
  const states = new FoundingStates(bus, founding, nodeId);
  const word = new WaitLogger({ clock, logger }, () => states.heard);
  try {
    while (goesOn()) {
      // `established` counts too: a node reports it as soon as it has any record, and an earlier bootstrap may have
      // been interrupted between records.
      if (states.isEach((state) => state !== 'new')) return true;
      word.say('waiting for every founding node to start before bootstrapping the cluster');
      states.ask();
      await pause(clock, askEveryMs);
    }
    return false;
  } finally {
    states.close();
  }
}

/** Periodically logs what the node is waiting for, and which nodes have responded. */
class WaitLogger {
  private readonly startedMs: number;
  private nextMs: number;

  constructor(
    private readonly parts: { readonly clock: Clock; readonly logger: Logger },
    private readonly heard: () => FoundingStates['heard'],
  ) {
    this.startedMs = parts.clock.nowMs();
    this.nextMs = this.startedMs + firstLogMs;
  }

  say(message: string): void {
    if (this.parts.clock.nowMs() < this.nextMs) return;
    this.nextMs += logEveryMs;
    const { clock, logger } = this.parts;
    logger[waitLogLevel(clock.nowMs() - this.startedMs)](this.heard(), message);
  }
}

function bootstrapResponse(payload: Buffer, own: FoundingAnswer): AdminAnswer {
  let op: unknown;
  try {
    op = (JSON.parse(payload.toString()) as { op?: unknown }).op;
  } catch {
    op = undefined;
  }
  if (op === 'founding') return own;
  return errorAnswer(
    new RingraftError('NO_LEADER', 'this node is still starting, and waits for the other founding nodes'),
  );
}
