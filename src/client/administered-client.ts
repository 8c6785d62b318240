/** What administrators ask through a client: of nodes, and of the manager. */
import type {
  BackupAnswer,
  BackupRequest,
  ListedLeases,
  ManagerAnswer,
  ManagerRequest,
  NodeComparisons,
  NodeStatus,
  NodeTraffic,
} from '../wire/index.js';
import type { Administration } from './administration.js';
import { ManyMethods } from './many-methods.js';

export abstract class AdministeredClient extends ManyMethods {
  protected abstract readonly timeoutMs: number;
  /** Throws CLOSED once the client is. */
  protected abstract openAdministration(): Administration;

  async nodeStatus(nodeId: string, timeoutMs = this.timeoutMs, shardId?: number): Promise<NodeStatus> {
    return this.openAdministration().nodeStatus(nodeId, timeoutMs, shardId);
  }

  async transferLeader(shardId: number, toNode: string, timeoutMs = this.timeoutMs): Promise<void> {
    return this.openAdministration().transferLeader(shardId, toNode, timeoutMs);
  }

  async rebuildReplica(shardId: number, nodeId: string, timeoutMs = this.timeoutMs): Promise<void> {
    return this.openAdministration().rebuildReplica(shardId, nodeId, timeoutMs);
  }

  async comparisons(
    nodeId: string,
    timeoutMs = this.timeoutMs,
    order: readonly number[] = [],
    leaderlessOrder: readonly number[] = [],
  ): Promise<NodeComparisons> {
    return this.openAdministration().comparisons(nodeId, timeoutMs, order, leaderlessOrder);
  }

  async leases(nodeId: string, bucket: number, timeoutMs = this.timeoutMs): Promise<ListedLeases> {
    return this.openAdministration().leases(nodeId, timeoutMs, bucket);
  }

  async metrics(nodeId: string, timeoutMs = this.timeoutMs): Promise<string> {
    return this.openAdministration().metrics(nodeId, timeoutMs);
  }

  async traffic(nodeId: string, timeoutMs = this.timeoutMs): Promise<NodeTraffic> {
    return this.openAdministration().traffic(nodeId, timeoutMs);
  }

  async mapEpoch(nodeId: string, timeoutMs = this.timeoutMs): Promise<number> {
    return this.openAdministration().mapEpoch(nodeId, timeoutMs);
  }

  async manage(request: ManagerRequest, timeoutMs = this.timeoutMs): Promise<ManagerAnswer> {
    return this.openAdministration().manage(request, timeoutMs);
  }

  async askForBackup(nodeId: string, request: BackupRequest, timeoutMs = this.timeoutMs): Promise<BackupAnswer> {
    return this.openAdministration().backup(nodeId, request, timeoutMs);
  }
}
