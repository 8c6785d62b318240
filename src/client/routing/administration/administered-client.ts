/** The direct client's admin methods, which send requests to single nodes and to the manager. */
import { checkArgument, optionKinds } from '../../../base/index.js';
import type {
  BackupAnswer,
  BackupRequest,
  InspectedSource,
  ListedLeases,
  ManagerAnswer,
  ManagerRequest,
  Mirroring,
  NodeComparisons,
  NodeStatus,
  NodeTraffic,
  RecoveryAnswer,
  RecoveryRequest,
} from '../../../protocol/wire/index.js';
import { CoreClient, checkedTimeoutMs } from '../../core/index.js';
import type { Administration } from './administration.js';

export abstract class AdministeredClient extends CoreClient {
  protected abstract readonly timeoutMs: number;
  /** Throws CLOSED once the client is closed. */
  protected abstract openAdministration(): Administration;

  async nodeStatus(nodeId: string, timeoutMs = this.timeoutMs, shardId?: number): Promise<NodeStatus> {
    return this.openAdministration().nodeStatus(nodeId, checkedTimeoutMs(timeoutMs), shardId);
  }

  async transferLeader(shardId: number, toNode: string, timeoutMs = this.timeoutMs): Promise<void> {
    checkArgument('shardId', shardId, optionKinds.number);
    return this.openAdministration().transferLeader(shardId, toNode, checkedTimeoutMs(timeoutMs));
  }

  async rebuildReplica(shardId: number, nodeId: string, timeoutMs = this.timeoutMs): Promise<void> {
    checkArgument('shardId', shardId, optionKinds.number);
    return this.openAdministration().rebuildReplica(shardId, nodeId, checkedTimeoutMs(timeoutMs));
  }

  async comparisons(
    nodeId: string,
    timeoutMs = this.timeoutMs,
    shardsToCheck: readonly number[] = [],
    leaderlessShardsToCheck: readonly number[] = [],
  ): Promise<NodeComparisons> {
    return this.openAdministration().comparisons(
      nodeId,
      checkedTimeoutMs(timeoutMs),
      shardsToCheck,
      leaderlessShardsToCheck,
    );
  }

  async leases(nodeId: string, bucket: number, timeoutMs = this.timeoutMs): Promise<ListedLeases> {
    return this.openAdministration().leases(nodeId, checkedTimeoutMs(timeoutMs), bucket);
  }

  async inspectSource(nodeId: string, source: Mirroring, timeoutMs = this.timeoutMs): Promise<InspectedSource> {
    return this.openAdministration().inspectSource(nodeId, source, checkedTimeoutMs(timeoutMs));
  }

  async metrics(nodeId: string, timeoutMs = this.timeoutMs): Promise<string> {
    return this.openAdministration().metrics(nodeId, checkedTimeoutMs(timeoutMs));
  }

  async traffic(nodeId: string, timeoutMs = this.timeoutMs): Promise<NodeTraffic> {
    return this.openAdministration().traffic(nodeId, checkedTimeoutMs(timeoutMs));
  }

  async mapEpoch(nodeId: string, timeoutMs = this.timeoutMs): Promise<number> {
    return this.openAdministration().mapEpoch(nodeId, checkedTimeoutMs(timeoutMs));
  }

  async manage(request: ManagerRequest, timeoutMs = this.timeoutMs): Promise<ManagerAnswer> {
    checkArgument('a request to the manager', request, optionKinds.object);
    return this.openAdministration().manage(request, checkedTimeoutMs(timeoutMs));
  }

  async askForRecovery(nodeId: string, request: RecoveryRequest, timeoutMs = this.timeoutMs): Promise<RecoveryAnswer> {
    return this.openAdministration().recovery(nodeId, request, checkedTimeoutMs(timeoutMs));
  }

  async askForBackup(nodeId: string, request: BackupRequest, timeoutMs = this.timeoutMs): Promise<BackupAnswer> {
    return this.openAdministration().backup(nodeId, request, checkedTimeoutMs(timeoutMs));
  }
}
