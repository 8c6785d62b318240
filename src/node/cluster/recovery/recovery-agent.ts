/**
 * A node's part in a forced recovery: it reports its replicas, freezes, and enters the next generation by saving its
 * map and restarting.
 *
 * Invariants:
 * 1. A frozen node sends, votes and acknowledges nothing until it restarts, so the plan is made from logs that no
 *    longer change.
 * 2. The node accepts a plan only from the attempt that froze it last, in this incarnation. Every attempt freezes every
 *    survivor, so the later of two attempts either sees the other's generation or keeps it from being committed here.
 * 3. The recovery has taken effect once one survivor has saved the map. The other survivors fetch it from that one
 *    (`generations.ts`).
 */
import {
  assert,
  assertNever,
  type NodeId,
  newestFeatureLevel,
  RingraftError,
  type Timer,
} from '../../../base/index.js';
import type { BusRuntime } from '../../../protocol/transport/index.js';
import {
  type ClusterMap,
  featureLevelOf,
  generationOf,
  maxFrozenMs,
  type RecoveryAnswer,
  type RecoveryRequest,
  type SurveyedReplica,
  withNormalizedBuckets,
} from '../../../protocol/wire/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import type { Host } from '../../multiraft/index.js';
import { assertMapInvariants } from '../map/map-changes.js';
import { mapOfRecords } from '../map/map-records.js';
import { canEnterGeneration, enterGeneration, GenerationWatch } from './generations.js';
import { surveyReplicas } from './replica-survey.js';

export type RecoveryAgentDeps = Pick<BusRuntime, 'bus' | 'clock' | 'logger'> & {
  readonly store: StateMachine;
  readonly host: Host;
  readonly nodeId: NodeId;
  readonly incarnation: number;
  readonly saveMap: (map: ClusterMap) => Promise<void>;
  /** Restarts the node as a new incarnation. */
  readonly restart: () => void;
  readonly onFatal: (error: unknown) => void;
};

export class RecoveryAgent {
  private readonly generationWatch: GenerationWatch;
  /** The attempts that have frozen the node, oldest first. */
  private readonly freezeAttemptIds: string[] = [];
  private restartTimer: Timer | undefined;
  private pendingGenerationSwitch: Promise<void> | undefined;
  private isRestarting = false;

  constructor(private readonly deps: RecoveryAgentDeps) {
    const onLaterGeneration = (map: ClusterMap): void => void this.enterNextGeneration(map).catch(deps.onFatal);
    this.generationWatch = new GenerationWatch({ ...deps, map: () => this.map, onLaterGeneration });
  }

  private get map(): ClusterMap {
    return this.deps.host.localMap.current;
  }

  start(): void {
    this.generationWatch.start();
  }

  stop(): void {
    this.isRestarting = true;
    this.generationWatch.stop();
    this.restartTimer?.cancel();
  }

  async respond(request: RecoveryRequest): Promise<RecoveryAnswer> {
    const { host, incarnation, nodeId } = this.deps;
    if (this.isRestarting || this.pendingGenerationSwitch !== undefined)
      throw new RingraftError('BUSY', `${nodeId} is restarting. Run the command again shortly`);
    if (this.freezeAttemptIds.length === 0 && host.isReplacingState) {
      // Removals give way to moves, and the moves of a cluster that needs a recovery may never end.
      host.hurryRemovals();
      throw new RingraftError(
        'BUSY',
        `${nodeId} is installing, splitting or removing a replica, which ends by itself. Run the command again, with a longer --timeout if this recurs`,
      );
    }
    switch (request.step) {
      case 'map':
        return { newestMap: await this.newestMap(), incarnation };
      case 'replicas':
        if (request.attempt !== undefined) this.verifyAndExtendFreeze(request.attempt, incarnation);
        return { ...this.surveyReplicaPage(request.from), incarnation };
      case 'freeze':
        this.freeze(request.attempt, request.generation);
        await this.syncLoglessReplicas();
        return { done: true };
      case 'commit':
        this.verifyAndExtendFreeze(request.attempt, request.incarnation);
        await this.enterNextGeneration(this.validateRecoveredMap(request.map));
        return { done: true };
      default:
        return assertNever(request, 'recovery step');
    }
  }

  /**
   * Returns the newer of the node's own map and the one in its log of the system shard. The node's own is committed, so
   * it wins a tie.
   */
  private async newestMap(): Promise<ClusterMap> {
    const ownMap = this.map;
    try {
      const loggedMap = mapOfRecords(await this.deps.host.systemShard.readIncludingUnapplied());
      if (
        loggedMap === undefined ||
        loggedMap.epoch <= ownMap.epoch ||
        generationOf(loggedMap) !== generationOf(ownMap)
      )
        return ownMap;
      assertMapInvariants(loggedMap);
      return loggedMap;
    } catch (error) {
      this.deps.logger.warn(
        { error: String(error) },
        'the replica of the system shard has no readable map: the recovery uses the saved map of this node; no action is needed',
      );
      return ownMap;
    }
  }

  private surveyReplicaPage(from: number): { readonly replicas: readonly SurveyedReplica[]; readonly more: boolean } {
    const { host, store, bus } = this.deps;
    const replicas: SurveyedReplica[] = [];
    const maxBytes = bus.maxPayloadBytes / 2;
    let bytes = 0;
    for (const fullReplica of surveyReplicas(store, host, from)) {
      const replica =
        JSON.stringify(fullReplica).length > maxBytes
          ? { ...fullReplica, prepared: fullReplica.prepared.slice(0, 1) }
          : fullReplica;
      bytes += JSON.stringify(replica).length;
      if (bytes > maxBytes && replicas.length > 0) return { replicas, more: true };
      replicas.push(replica);
    }
    return { replicas, more: false };
  }

  private freeze(attempt: string | undefined, generation: number): void {
    const { host, logger, nodeId, incarnation } = this.deps;
    if (attempt === undefined) throw new RingraftError('BAD_REQUEST', 'a freeze request requires an attempt id');
    if (generation !== generationOf(this.map))
      throw new RingraftError(
        'CONFLICT',
        `${nodeId} is at recovery generation ${generationOf(this.map)}, not ${generation}. Run the recovery again`,
      );
    if (this.freezeAttemptIds.length === 0)
      logger.warn(
        {},
        'a forced recovery (`kvctl cluster recover`) has begun: this node serves no requests until it ends',
      );
    host.freeze();
    if (!this.freezeAttemptIds.includes(attempt)) this.freezeAttemptIds.push(attempt);
    this.verifyAndExtendFreeze(attempt, incarnation);
  }

  /**
   * Syncs the state of replicas that have no log. A crash could otherwise roll it back to before what the plan assumes.
   */
  private async syncLoglessReplicas(): Promise<void> {
    const { host, store } = this.deps;
    if ([...host.replicasAwaitingRebuild()].length === 0) return;
    await new Promise<void>((resolve, reject) => {
      store.syncMarker((error) => (error === undefined ? resolve() : reject(error)));
    });
  }

  private verifyAndExtendFreeze(attempt: string, incarnation: number): void {
    const { clock, logger, nodeId } = this.deps;
    if (
      this.freezeAttemptIds.length === 0 ||
      this.freezeAttemptIds.at(-1) !== attempt ||
      incarnation !== this.deps.incarnation
    )
      throw new RingraftError(
        'CONFLICT',
        `${nodeId} has restarted, or another recovery has begun. Run the recovery again`,
      );
    this.restartTimer?.cancel();
    this.restartTimer = clock.after(maxFrozenMs, () => {
      logger.warn({}, 'the forced recovery stalled: restarting without it. Run `kvctl cluster recover` again');
      this.restart();
    });
  }

  private validateRecoveredMap(map: ClusterMap): ClusterMap {
    try {
      const completeMap = withNormalizedBuckets(map);
      assertMapInvariants(completeMap);
      const isOwnCluster =
        completeMap.cluster === this.map.cluster &&
        !this.deps.host.localMap.isFromOtherCluster(completeMap) &&
        featureLevelOf(completeMap) <= newestFeatureLevel;
      assert(
        isOwnCluster && canEnterGeneration(this.deps.nodeId, this.map, completeMap),
        'the map must be of the next generation',
      );
      return completeMap;
    } catch (cause) {
      throw new RingraftError(
        'BAD_REQUEST',
        'the recovered cluster map does not match the map of this node. Run the recovery again',
        { cause },
      );
    }
  }

  private enterNextGeneration(map: ClusterMap): Promise<void> {
    const { host, logger, nodeId, saveMap, onFatal } = this.deps;
    const enterNextGeneration = async (): Promise<void> => {
      host.freeze();
      this.restartTimer?.cancel();
      // Wait for a save of the old map that is in flight, so that it cannot overwrite the new one.
      await host.saveMap();
      await enterGeneration(nodeId, this.map, map, saveMap);
      logger.warn(
        { generation: generationOf(map) },
        'the cluster was recovered by force: restarting with the recovered cluster map; no action is needed',
      );
      // Restart only after the response has been sent.
      this.restartTimer = this.deps.clock.after(1, () => this.restart());
    };
    this.pendingGenerationSwitch ??= enterNextGeneration().catch(onFatal);
    return this.pendingGenerationSwitch;
  }

  private restart(): void {
    if (this.isRestarting) return;
    this.isRestarting = true;
    this.deps.restart();
  }
}
