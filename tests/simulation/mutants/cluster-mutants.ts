/** Mutants of a self-managed cluster; see `mutants.ts`. */
import { newestFeatureLevel } from '../../../src/base/index.js';
import { ClusterBinding } from '../../../src/client/api/cluster-binding.js';
import { FoundingStatePoller } from '../../../src/node/cluster/bootstrap/founding-states.js';
import { UpgradeBarrier } from '../../../src/node/cluster/bootstrap/upgrade-barrier.js';
import { FeatureLevelUpgrader } from '../../../src/node/cluster/feature-levels.js';
import { Manager } from '../../../src/node/cluster/manager.js';
import { SubjectGate } from '../../../src/node/cluster/strays/subject-gate.js';
import { SystemShard } from '../../../src/node/multiraft/administration/system-shard.js';
import { MapSaver } from '../../../src/node/multiraft/map/map-saver.js';
import { isMoving } from '../../../src/protocol/wire/index.js';

/** The manager treats a move as complete as soon as it starts, without a report that the new replica votes. */
function moveNotWaitedFor(): void {
  Manager.prototype['draftFinishedMoves'] = (map) => {
    const finishedShards = map.shards.filter(isMoving).map((shard) => ({ ...shard, leaving: [] }));
    return finishedShards.length === 0
      ? undefined
      : { kind: 'moveDone', summary: 'not waited for', shards: finishedShards };
  };
}

/** A re-elected manager continues from the map that it read in its previous term. */
function mapNotReadAgain(): void {
  const { read } = SystemShard.prototype;
  const cachedRecords = new WeakMap<SystemShard, ReadonlyMap<string, string>>();
  SystemShard.prototype.read = async function (this: SystemShard, term: number) {
    const records = cachedRecords.get(this) ?? (await read.call(this, term));
    if (records.size > 0) cachedRecords.set(this, records);
    return records;
  };
}

/** A node without data bootstraps a cluster, whatever state the other nodes have. */
function foundedWithoutAsking(): void {
  FoundingStatePoller.prototype.allMatch = () => true;
}

/** A replica is created before the map that places it is durable. */
function mapNotKeptFirst(): void {
  MapSaver.prototype.save = () => Promise.resolve();
}

/** The feature level rises while nodes are down: they return with an unmarked directory. */
function levelRaisedUnprepared(): void {
  const end = FeatureLevelUpgrader.prototype['finishRound'];
  FeatureLevelUpgrader.prototype['finishRound'] = function () {
    for (const node of this['queriedNodes'])
      if (this['responses'].get(node) === undefined)
        this['responses'].set(node, { level: newestFeatureLevel, prepared: newestFeatureLevel });
    end.call(this);
  };
  FeatureLevelUpgrader.prototype['onRoundTimeout'] = function () {
    const roundCalls = this['calls'];
    this['finishRound']();
    if (this['calls'] === roundCalls && this['confirmedRaise'] === undefined) this.startRound();
  };
}

/** A node with old data passes the upgrade barrier together with a majority of the members. */
function barrierNeedsMajority(): void {
  const onNodeResponse = UpgradeBarrier.prototype['onNodeResponse'];
  UpgradeBarrier.prototype['onNodeResponse'] = function (...args) {
    onNodeResponse.apply(this, args);
    const { epoch, nodes } = this['members'];
    const runningNodes = nodes.filter((node) => this['formats'].has(node));
    if (2 * runningNodes.length > nodes.length) this['members'] = { epoch, nodes: runningNodes };
  };
}

/** A new cluster serves its prefix whatever it hears of another. */
function beginsBesideOtherCluster(): void {
  SubjectGate.prototype['followReports'] = () => false;
}

/** A client's requests do not name its cluster. */
function requestsNameNoCluster(): void {
  ClusterBinding.prototype.withName = (headers) => headers;
}

export const clusterMutants = {
  'move-not-waited-for': moveNotWaitedFor,
  'map-not-read-again': mapNotReadAgain,
  'founded-without-asking': foundedWithoutAsking,
  'map-not-kept-first': mapNotKeptFirst,
  'level-raised-unprepared': levelRaisedUnprepared,
  'barrier-needs-majority': barrierNeedsMajority,
  'begins-beside-other-cluster': beginsBesideOtherCluster,
  'requests-name-no-cluster': requestsNameNoCluster,
} as const;
