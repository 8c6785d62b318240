/**
 * Runs the allocation manager while this node leads the system shard, and serves its JSON requests on the subject that
 * only the manager subscribes to.
 */
import {
  append,
  assertNever,
  type Clock,
  type Feature,
  isRingraftError,
  type Logger,
  messageOf,
  type NodeId,
  pause,
  type Random,
  RingraftError,
  type ShardId,
  supports,
  type Timer,
} from '../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../protocol/transport/index.js';
import {
  type ClusterMap,
  type ClusterView,
  clusterIdHeader,
  clusterIdOf,
  encodeAnswer,
  errorAnswer,
  inParts,
  isFenced,
  levelOf,
  type ManagerAnswer,
  type MapBucket,
  type MapChange,
  managerSubject,
  mapChangeSubject,
  type NodeStatus,
  reservedForMembers,
  slowDiskWords,
} from '../../protocol/wire/index.js';
import type { DirectoryLevel, Host } from '../multiraft/index.js';
import * as orders from './admin-commands.js';
import { BackupRecord } from './backup-record.js';
import { allHaveBegun } from './bootstrap.js';
import * as bucketOrders from './bucket-commands.js';
import { FeatureLevels } from './feature-levels.js';
import * as indexOrders from './index-commands.js';
import { Manager } from './manager.js';
import { parseManagerRequest, type ReceivedRequest } from './manager-requests.js';
import type { ChangeDraft } from './map-keeper.js';
import { mapOverflow } from './map-size.js';
import type { NodeWatch } from './node-watch.js';
import { placementView } from './placement-view.js';
import { holdsNothing } from './planning.js';
import { checkNoMirror, split } from './splits.js';
import { StatusRequests } from './status-requests.js';
import { clusterView } from './views.js';

const lookEveryMs = 100;
const maxChanges = 1000;
/**
 * The longest wait for the feature level to rise. It is below the clients' retry timeout: released clients send no
 * command id, so their retry would find that the bucket already exists.
 */
const maxRisingMs = 1000;

export type ManagerServerParts = {
  readonly bus: Bus;
  /** Publishes on subjects without the cluster id. */
  readonly plainBus?: Bus;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly host: Host;
  readonly watch: NodeWatch;
  readonly cluster: string;
  readonly nodeId: NodeId;
  /** The highest feature level that this node supports. */
  readonly highestLevel: number;
  readonly directoryLevel: DirectoryLevel;
  readonly onFatal: (error: unknown) => void;
};

export class ManagerServer {
  readonly backups: BackupRecord;
  private readonly statuses: StatusRequests;
  private manager: Manager | undefined;
  private levels: FeatureLevels | undefined;
  /** The term in which the manager is running or starting, or 0 if it is neither. */
  private term = 0;
  private subscription: BusSubscription | undefined;
  private timer: Timer | undefined;
  private stopped = false;

  constructor(private readonly parts: ManagerServerParts) {
    this.backups = new BackupRecord(parts);
    this.statuses = new StatusRequests(parts, (status) => this.manager?.moves.takeStatus(status));
  }

  start(): void {
    const look = (): void => {
      this.look();
      this.manager?.checkLeadingNode();
      void this.backups.follow();
      if (!this.stopped) this.timer = this.parts.clock.after(lookEveryMs, look);
    };
    look();
  }

  stop(): void {
    this.stopped = true;
    this.timer?.cancel();
    this.end();
  }

  get status(): Pick<NodeStatus, 'placement'> {
    if (this.manager === undefined) return {};
    const { problems, warnings } = placementView(this.manager, this.parts.watch);
    return problems.length + warnings.length === 0 ? {} : { placement: { problems, warnings } };
  }

  /** Starts or stops the manager to follow the leadership of the system shard. */
  private look(): void {
    const { leaderTerm } = this.parts.host.system;
    if (leaderTerm === this.term) return;
    this.end();
    this.term = leaderTerm;
    if (leaderTerm > 0) void this.begin(leaderTerm);
  }

  private end(): void {
    this.manager?.stop();
    this.manager = undefined;
    this.statuses.close();
    this.levels?.stop();
    this.levels = undefined;
    this.subscription?.unsubscribe();
    this.subscription = undefined;
  }

  private async begin(term: number): Promise<void> {
    const { clock, logger, host, watch, bus, cluster, highestLevel, onFatal } = this.parts;
    const onChange = (change: MapChange, map: ClusterMap): void => this.announce(change, map);
    try {
      const keeping = {
        clock,
        random: this.parts.random,
        system: host.system,
        term,
        onChange,
        ownMap: () => host.maps.current,
      };
      const requestStatus = (node: NodeId, shardId: ShardId): void => this.statuses.request(node, shardId);
      const parts = { clock, logger, watch, raftSight: host, bus, onFatal, requestStatus };
      const manager = await Manager.begin(parts, keeping, () => this.mayFound(term));
      if (this.stopped || this.term !== term) {
        manager.stop();
        return;
      }
      this.manager = manager;
      this.subscription = bus.subscribe('client', managerSubject(cluster), (message) => this.receive(message));
      logger.info({ term, epoch: manager.map.epoch }, 'became cluster manager');
      this.adopt(manager.map);
      this.levels = new FeatureLevels({
        bus,
        clock,
        highestLevel,
        map: () => manager.map,
        onCertain: () => void this.raiseLevel(manager),
      });
    } catch (error) {
      if (!isRingraftError(error) || error.code === 'CORRUPT') {
        onFatal(error);
        return;
      }
      // A term often ends during startup, because leadership moves to the preferred node.
      const fields = { term, error: messageOf(error) };
      if (error.code === 'NOT_LEADER' || this.stopped || this.term !== term)
        logger.debug(fields, 'this node no longer leads the system shard, and does not become manager');
      else
        logger.warn(
          fields,
          'could not start the cluster manager: retrying. Reads and writes do not need the manager; run `kvctl status` if this recurs',
        );
      // The next `look` retries, unless the term has ended by then.
      if (this.term === term) this.term = 0;
    }
  }

  private async raiseLevel(manager: Manager): Promise<void> {
    try {
      const hadId = clusterIdOf(manager.map) !== undefined;
      await manager.keeper.change((map) => this.levels?.raised(map));
      // The next level may have waited only for the id.
      if (!hadId && clusterIdOf(manager.map) !== undefined) this.levels?.ask();
    } catch (error) {
      // After an operating error, either the term has ended or the next round retries.
      if (!isRingraftError(error)) this.parts.onFatal(error);
    }
  }

  /**
   * Resolves with the founding map once every founding node is ready for it, or with undefined if that does not happen
   * in this term.
   */
  private async mayFound(term: number): Promise<ClusterMap | undefined> {
    const { bus, clock, logger, nodeId, host } = this.parts;
    const founding = host.maps.current;
    const goesOn = (): boolean => !this.stopped && this.term === term && host.maps.current.epoch === 0;
    if (!goesOn() || !(await allHaveBegun({ bus, clock, logger, nodeId, founding, goesOn }))) return undefined;
    return founding;
  }

  private adopt(map: ClusterMap): void {
    try {
      this.parts.host.confirmMap(map);
    } catch (error) {
      this.parts.onFatal(error);
    }
  }

  private announce(change: MapChange, map: ClusterMap): void {
    const { bus, plainBus, host, cluster, logger } = this.parts;
    logger.info({ epoch: change.epoch, kind: change.kind }, change.summary);
    this.adopt(map);
    // Nodes of the first release would ignore the level and pass on a map without it. Announcing the change as
    // `founded` makes them fetch the whole map.
    const told: MapChange = change.level === undefined ? change : { ...change, kind: 'founded' };
    const payload = Buffer.from(JSON.stringify({ ...told, clusterId: clusterIdOf(map) }));
    // A node that misses a change fetches the whole map.
    if (payload.length > bus.maxPayloadBytes && !supports(levelOf(map), 'largeMaps')) return;
    // Programs subscribe to the plain subject. So does a stray of release 0.3, which would apply the change to its data.
    const copies = isFenced(map) && !host.hasStrays() ? plainBus : undefined;
    for (const part of inParts(payload, bus.maxPayloadBytes, {})) {
      bus.publish('client', mapChangeSubject(cluster), part);
      copies?.publish('client', mapChangeSubject(cluster), part);
    }
  }

  private receive(message: BusMessage): void {
    const { replyTo, headers } = message;
    const { bus, host } = this.parts;
    const addressee = headers?.[clusterIdHeader];
    if (addressee !== undefined && addressee !== host.maps.clusterId) return;
    void this.answer(message).then((answer) => {
      if (replyTo === undefined) return;
      for (const part of encodeAnswer(answer, bus.maxPayloadBytes, 'request fewer entries'))
        bus.publish('client', replyTo, part);
    });
  }

  private async answer({ payload, isFromOutside }: BusMessage): Promise<ManagerAnswer> {
    try {
      const received = parseManagerRequest(payload);
      const { op } = received.request;
      if (isFromOutside && (op === 'report' || op === 'load')) throw reservedForMembers(op);
      const { manager } = this;
      if (manager === undefined)
        throw new RingraftError('NOT_LEADER', 'this node is no longer the manager. Retry the command');
      return await this.execute(manager, received);
    } catch (error) {
      if (isRingraftError(error)) return errorAnswer(error);
      this.parts.logger.warn(
        { error: messageOf(error) },
        'a request to the manager failed, and its sender receives the error: if this recurs, check that the sender runs the same release',
      );
      return errorAnswer(new RingraftError('BAD_REQUEST', messageOf(error)));
    }
  }

  /**
   * A node that lost its data may join again under its name, but two running nodes with one name would respond for each
   * other.
   */
  private checkUnused(map: ClusterMap, id: string): void {
    const known = map.nodes.find((node) => node.id === id);
    const { state } = known === undefined ? { state: 'unknown' } : this.parts.watch.sightOf(known.id);
    if (state !== 'alive' && state !== 'suspect') return;
    throw new RingraftError(
      'BUSY',
      `a node named ${id} is already running. Choose another name, or stop that node first`,
    );
  }

  private view(manager: Manager): ClusterView {
    const { nodeId, watch, directoryLevel, host } = this.parts;
    const view = clusterView(manager, nodeId, watch);
    const { levels } = this;
    const problems = [...view.problems, ...host.slowDisks.map((disk) => slowDiskWords(disk.nodeId, disk))];
    if (levels === undefined) return { ...view, problems };
    append(problems, levels.problems(manager.map, directoryLevel.current));
    return { ...view, problems, level: levels.view(manager.map) };
  }

  /**
   * Waits briefly for a feature if the level is about to rise. Users create buckets right after the bootstrap, a moment
   * before it does.
   */
  private async untilSupported(manager: Manager, needed: Feature | undefined): Promise<void> {
    if (needed === undefined) return;
    const { clock } = this.parts;
    const untilMs = clock.nowMs() + maxRisingMs;
    const isSoon = (): boolean => clock.nowMs() < untilMs && this.levels?.isRising(manager.map) === true;
    while (!supports(levelOf(manager.map), needed) && isSoon()) await pause(clock, lookEveryMs);
  }

  /** Throws TOO_LARGE if the change would make the map too large. */
  private fitting(map: ClusterMap, draft: ChangeDraft | undefined): ChangeDraft | undefined {
    const overflow = mapOverflow(map, draft, this.parts.bus.maxPayloadBytes);
    if (overflow !== undefined) throw overflow;
    return draft;
  }

  private async execute(manager: Manager, { request, orderId }: ReceivedRequest): Promise<ManagerAnswer> {
    const change = async (draft: (map: ClusterMap) => ChangeDraft | undefined): Promise<ManagerAnswer> => {
      const epoch = await manager.keeper.change((map) => this.fitting(map, draft(map)));
      manager.wake();
      return { done: true, epoch };
    };
    const ofBucket = async (
      name: string,
      draft: (map: ClusterMap) => ChangeDraft | undefined,
    ): Promise<ManagerAnswer> => {
      let bucket: MapBucket | undefined;
      let first: MapChange | undefined;
      const newest = await manager.keeper.change((map) => {
        // Check for a retry inside the serialized step, because the command's first attempt may have been in flight
        // until now.
        first = orderId === undefined ? undefined : manager.keeper.changeOf(orderId);
        const drafted = first === undefined ? this.fitting(map, draft(map)) : undefined;
        bucket = (first ?? drafted)?.buckets?.[0] ?? bucketOrders.bucketOf(map, name);
        return drafted === undefined || orderId === undefined ? drafted : { ...drafted, orderId };
      });
      const epoch = first?.epoch ?? newest;
      return bucket === undefined ? { done: true, epoch } : { done: true, epoch, bucket };
    };
    // A command that is refused or changes nothing does not remove the shard from the manager's rebalancing plan.
    const ofShard = (shard: number, draft: ChangeDraft | undefined): ChangeDraft | undefined => {
      if (draft !== undefined) manager.queue.forget(manager.map, shard as ShardId);
      return draft;
    };
    switch (request.op) {
      case 'report':
        manager.takeReports(request.shards, manager.map.nodes.find(({ id }) => id === request.node)?.id);
        return { done: true, epoch: manager.map.epoch };
      case 'load':
        manager.loads.take(request.node as NodeId, request);
        return { done: true, epoch: manager.map.epoch };
      case 'recordBackup':
        await this.untilSupported(manager, 'lastBackup');
        await this.backups.record(request, this.term);
        return { done: true, epoch: manager.map.epoch };
      case 'view':
        return { view: this.view(manager) };
      case 'map':
        // The caller acts on this map, so confirm that this manager has not been replaced.
        await this.parts.host.system.confirm(this.term);
        return { map: manager.map };
      case 'history':
        return { changes: manager.keeper.history(Math.min(request.limit, maxChanges), request.before) };
      case 'join':
        await this.untilSupported(manager, orders.featureOfCommand(request.node));
        this.checkUnused(manager.map, request.node.id);
        await change((map) => orders.join(map, request, this.parts.directoryLevel.current));
        return { map: manager.map };
      case 'releaseLocks':
        return change(orders.releaseLocks);
      case 'drain':
        return change((map) => orders.drain(map, request.node));
      case 'recommission':
        return change((map) => orders.recommission(map, request.node));
      case 'decommission': {
        const answer = await change((map) =>
          map.nodes.some(({ id }) => id === request.node) ? orders.decommission(map, request.node) : undefined,
        );
        const left = manager.map.nodes.find(({ id }) => id === request.node);
        if (left === undefined) return answer;
        const holds = holdsNothing(manager.map, left.id) ? 'has no replicas left' : 'still has replicas';
        throw new RingraftError(
          'BUSY',
          `${request.node} is being drained and ${holds}. Repeat the command when it is drained`,
        );
      }
      case 'setNode':
        await this.untilSupported(manager, orders.featureOfCommand(request));
        return change((map) => orders.setNode(map, request));
      case 'move': {
        const { targets, moves } = manager;
        const [shardId, to] = [request.shard as ShardId, request.to as NodeId];
        let warning: string | undefined;
        const answer = await change((map) => {
          const draft = orders.move(map, request, moves.stuck.has(shardId));
          // Sizes are estimates and gossip is late, so the administrator has the last word.
          if (draft !== undefined && !targets.hasSpaceFor(to, shardId))
            warning = `${targets.describeLack(to)}. The move is cancelled if it gets stuck`;
          return ofShard(shardId, draft);
        });
        return warning === undefined ? answer : { ...answer, warning };
      }
      case 'cancelMove':
        return change((map) =>
          ofShard(request.shard, orders.cancelMove(map, request.shard, manager.reports.get(request.shard as ShardId))),
        );
      case 'split':
        await this.untilSupported(manager, 'splits');
        return change((map) => ofShard(request.shard, split(map, request.shard, request.at)));
      case 'settings': {
        await this.untilSupported(manager, orders.featureOfCommand(request.set));
        const answer = await change((map) => {
          if ((request.set.minShards ?? 0) > map.shards.length) checkNoMirror(map);
          return orders.settings(map, request.set);
        });
        // The setting `level` caps the feature level, and that cap may just have been lifted.
        if (request.set.level !== undefined) this.levels?.ask();
        return answer;
      }
      case 'createBucket':
        await this.untilSupported(manager, bucketOrders.featureOfBucket(request));
        return ofBucket(request.name, (map) =>
          bucketOrders.createBucket(map, request, Math.floor(this.parts.clock.wallMs())),
        );
      case 'configureBucket':
        await this.untilSupported(manager, bucketOrders.featureOfBucket(request));
        return ofBucket(request.name, (map) => bucketOrders.configureBucket(map, request));
      case 'renameBucket':
        return ofBucket(request.to, (map) => bucketOrders.renameBucket(map, request));
      case 'renewMirror':
        return ofBucket(request.name, (map) =>
          bucketOrders.renewMirror(map, request, Math.floor(this.parts.clock.wallMs())),
        );
      case 'renewBuckets':
        return change((map) => bucketOrders.renewBuckets(map, request, Math.floor(this.parts.clock.wallMs())));
      case 'removeBucket':
        return ofBucket(request.name, (map) => bucketOrders.removeBucket(map, request));
      case 'createIndex':
        await this.untilSupported(manager, request.unique === true ? 'uniqueIndexes' : 'indexes');
        return ofBucket(request.name, (map) => indexOrders.createIndex(map, request));
      case 'setUnique':
        return ofBucket(request.name, (map) => indexOrders.setUnique(map, request));
      case 'dropIndex':
        return ofBucket(request.name, (map) => indexOrders.dropIndex(map, request));
      default:
        return assertNever(request, 'request to the manager');
    }
  }
}
