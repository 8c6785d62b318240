/**
 * Workload and checker for backups during transactions and faults. A backup must be a consistent cut: the account
 * balances have the right sum, and in a chain of keys that a client writes in order across shards, no key is ahead of
 * its predecessor. Each backup is also taken incrementally, from any replica, and must restore to the same data.
 */

import { type Clock, isRingraftError, pause, type Random, randomBetween } from '../../../src/base/index.js';
import type { RoutedClient } from '../../../src/client/direct/index.js';
import type { ClusterMaps, WithAdmin } from '../../../src/protocol/calls/index.js';
import type { CheckpointPart, MapBucket } from '../../../src/protocol/wire/index.js';
import { decidedTransactionsAt } from '../../../src/tools/backup/create/copy-contents.js';
import { type ShardCheckpoint, takeCut } from '../../../src/tools/backup/create/cut.js';
import { checkpointPartStream, readAllLines } from '../../../src/tools/backup/create/stream-copier.js';
import { type BackupLine, keyIn, valueIn } from '../../../src/tools/backup/data-files/line-format.js';
import type { TransferLedger } from '../../../src/tools/checker/index.js';
import { type BackupContents, fullBackupOf, restoredLines, textOfLines } from '../../support/backup/restored-lines.js';

export type BackupLoadDeps = {
  readonly random: Random;
  readonly bucket: MapBucket;
  readonly ledger: TransferLedger;
  readonly reportProblem: (problem: string | undefined) => void;
  readonly fail: (error: unknown) => void;
};

/** The accounts between which money moves. Their balances sum to zero. */
const accounts = ['purse-0', 'purse-1', 'purse-2', 'purse-3', 'purse-4', 'purse-5'];
const busyTransferLoops = 3;
const chain = ['chain-0', 'chain-1', 'chain-2', 'chain-3', 'chain-4'];

export class BackupLoad {
  private readonly stopController = new AbortController();
  /** A lower bound for the value of every key in the chain. */
  private chainLowerBound = 0;
  private isBackupRunning = false;
  /** The last complete backup: for each shard, its copy and the copies that it builds on. */
  private lastBackup:
    | { readonly cut: string; readonly chains: ReadonlyMap<number, readonly BackupContents[]> }
    | undefined;
  /** The number of shards that were copied incrementally. */
  incrementalCopies = 0;
  /** The number of complete backups. */
  completedBackups = 0;

  constructor(private readonly deps: BackupLoadDeps) {}

  /** Call after the accounts exist. */
  start(client: RoutedClient, clock: Clock): void {
    // Heavy concurrency finds more bugs, but is slow.
    const isBusy = this.between(0, 3) === 0;
    this.repeat(clock, isBusy ? 20 : 100, () => this.writeChain(client));
    for (let loopIndex = 0; loopIndex < (isBusy ? busyTransferLoops : 1); loopIndex++)
      this.repeat(clock, isBusy ? 10 : 50, () => this.makeTransfer(client));
    this.repeat(clock, isBusy ? 600 : 3000, async () => {
      this.isBackupRunning = true;
      await this.backUp(client, clock).finally(() => {
        this.isBackupRunning = false;
      });
    });
  }

  stop(): void {
    this.stopController.abort();
  }

  private repeat(clock: Clock, maxPauseMs: number, work: () => Promise<void>): void {
    const loop = async (): Promise<void> => {
      while (!this.stopController.signal.aborted) {
        await pause(clock, randomBetween(this.deps.random, 1, maxPauseMs));
        await work().catch((error: unknown) => {
          if (!isRingraftError(error)) throw error;
        });
      }
    };
    loop().catch(this.deps.fail);
  }

  private async writeChain(client: RoutedClient): Promise<void> {
    // A light load is enough between backups.
    if (!this.isBackupRunning && this.between(0, 9) > 0) return;
    const nextValue = this.chainLowerBound + 1;
    for (const key of chain) await client.put(this.deps.bucket.name, key, String(nextValue));
    this.chainLowerBound = nextValue;
  }

  /** Makes a transfer, but only while a backup is being taken. */
  private async makeTransfer(client: RoutedClient): Promise<void> {
    if (!this.isBackupRunning) return;
    const index = this.between(0, accounts.length - 1);
    const [from, to] = [
      accounts[index],
      accounts[(index + this.between(1, accounts.length - 1)) % accounts.length],
    ] as [string, string];
    const operations = [
      { op: 'incr', key: from, by: -1 },
      { op: 'incr', key: to, by: 1 },
    ] as const;
    await client.transact(this.deps.bucket.name, { do: operations });
  }

  private readonly between = (min: number, max: number): number => randomBetween(this.deps.random, min, max);

  /**
   * Makes holds last as long as allowed. Meanwhile some shards are cut late, and some leaders return after another node
   * has led. That would hardly ever happen between two messages of a fast client.
   */
  private slowClient(client: RoutedClient, clock: Clock): Pick<ClusterMaps, 'map'> & WithAdmin<'askForBackup'> {
    const bounceLeadership = async (shardId: number, leader: string): Promise<void> => {
      const { map } = await client.map();
      const otherReplica = map.shards
        .find(({ id }) => id === shardId)
        ?.replicas.find(({ nodeId }) => nodeId !== leader);
      if (otherReplica === undefined) return;
      await client.admin.transferLeader(shardId, otherReplica.nodeId, 400);
      await client.admin.transferLeader(shardId, leader, 400);
    };
    return {
      map: () => client.map(),
      admin: {
        askForBackup: async (node, request, timeoutMs) => {
          if (request.op === 'hold') return client.admin.askForBackup(node, { ...request, forMs: 1000 }, timeoutMs);
          const [shard] = request.op === 'cut' ? request.shards : [];
          const roll = shard === undefined ? 0 : this.between(0, 5);
          if (roll > 2) await pause(clock, this.between(1, 200));
          if (roll === 5 && shard !== undefined) await bounceLeadership(shard.shardId, node).catch(() => {});
          return client.admin.askForBackup(node, request, timeoutMs);
        },
      },
    };
  }

  private async copyShard(
    checkpoint: ShardCheckpoint,
    read: (checkpoint: ShardCheckpoint, part: CheckpointPart) => Promise<readonly BackupLine[]>,
  ): Promise<readonly BackupContents[]> {
    const { since, ...fullCheckpoint } = checkpoint;
    const keysOf = async (requested: ShardCheckpoint) => [
      ...(await read(requested, 'keys')),
      ...(await read(requested, 'settled')),
    ];
    const fullChain = [fullBackupOf(await keysOf(fullCheckpoint))];
    const baseChain = this.lastBackup?.chains.get(checkpoint.shardId);
    if (since === undefined || baseChain === undefined) return fullChain;
    const incrementalChain = [
      { lines: await keysOf(checkpoint), gone: await read(checkpoint, 'gone'), whole: [] },
      ...baseChain,
    ];
    const [actual, expected] = [incrementalChain, fullChain].map((copyChain) =>
      textOfLines(restoredLines(copyChain, checkpoint.timeMs)),
    );
    this.deps.reportProblem(actual === expected ? undefined : `changes lead to\n${actual}\nand it is\n${expected}`);
    this.incrementalCopies++;
    return incrementalChain;
  }

  private async backUp(client: RoutedClient, clock: Clock): Promise<void> {
    const { random, ledger, reportProblem } = this.deps;
    const { signal } = this.stopController;
    const [paidIn, chainLowerBound] = [ledger.confirmedDeposits, this.chainLowerBound];
    const cut = await takeCut({
      client: this.slowClient(client, clock),
      clock,
      random,
      signal,
      base: this.lastBackup?.cut,
    });
    const decided = await decidedTransactionsAt({ client, clock, signal }, cut);
    const restoredValues = new Map<string, number>();
    const chains = new Map<number, readonly BackupContents[]>();
    const read = (checkpoint: ShardCheckpoint, part: CheckpointPart) =>
      readAllLines<BackupLine>(
        checkpointPartStream({ client, clock, signal }, cut.name, checkpoint, part, {
          decided: decided.get(checkpoint.shardId),
          buckets: [this.deps.bucket.id],
        }),
      );
    for (const checkpoint of cut.copies) {
      const copyChain = await this.copyShard(checkpoint, read);
      chains.set(checkpoint.shardId, copyChain);
      for (const line of restoredLines(copyChain, checkpoint.timeMs)) {
        if (line.bucket === this.deps.bucket.id) restoredValues.set(String(keyIn(line)), Number(String(valueIn(line))));
      }
    }
    this.lastBackup = { cut: cut.name, chains };
    this.completedBackups++;
    const amounts = ledger.accounts.map((account) => restoredValues.get(account) ?? Number.NaN);
    reportProblem(ledger.validateTotal(amounts, paidIn));
    const balanceSum = accounts.reduce((sum, account) => sum + (restoredValues.get(account) ?? 0), 0);
    reportProblem(balanceSum === 0 ? undefined : `${balanceSum} was made of nothing`);
    const chainValues = chain.map((key) => restoredValues.get(key) ?? 0);
    const isInOrder = chainValues.every(
      (chainValue, index) =>
        chainValue >= chainLowerBound && chainValue <= (chainValues[index - 1] ?? Number.POSITIVE_INFINITY),
    );
    reportProblem(
      isInOrder
        ? undefined
        : `keys that were written one after the other have ${chainValues}, of ${chainLowerBound} before`,
    );
  }
}
