/**
 * Workload and checker for backups during transactions and faults. A backup must be a consistent cut: the account
 * balances have the right sum, and in a chain of keys that a client writes in order across shards, no key is ahead of
 * its predecessor. Each backup is also taken incrementally, from any replica, and must restore to the same data.
 */

import { type Clock, isRingraftError, pause, type Random, randomBetween } from '../../src/base/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import type { CheckpointPart, MapBucket } from '../../src/protocol/wire/index.js';
import { decidedAt } from '../../src/tools/backup/contents.js';
import { linesOf, streamOf } from '../../src/tools/backup/copying.js';
import { type ShardCheckpoint, takeCut } from '../../src/tools/backup/cut.js';
import { keyIn, type Line, valueIn } from '../../src/tools/backup/records.js';
import type { Ledger } from '../harness/chaos/judges/index.js';
import { type Copied, fullCopy, restoredLines, textOfLines } from '../support/restored-lines.js';

export type BackupLoadParts = {
  readonly random: Random;
  readonly bucket: MapBucket;
  readonly ledger: Ledger;
  readonly judge: (what: string | undefined) => void;
  readonly fail: (error: unknown) => void;
};

/** The accounts between which money moves. Their balances sum to zero. */
const purses = ['purse-0', 'purse-1', 'purse-2', 'purse-3', 'purse-4', 'purse-5'];
const busyHands = 3;
const chain = ['chain-0', 'chain-1', 'chain-2', 'chain-3', 'chain-4'];

export class BackupLoad {
  private readonly ending = new AbortController();
  /** A lower bound for the value of every key in the chain. */
  private written = 0;
  private isTaking = false;
  /** The last complete backup: for each shard, its copy and the copies that it builds on. */
  private base: { readonly cut: string; readonly chains: ReadonlyMap<number, readonly Copied[]> } | undefined;
  /** The number of shards that were copied incrementally. */
  increments = 0;
  /** The number of complete backups. */
  taken = 0;

  constructor(private readonly parts: BackupLoadParts) {}

  /** Call after the accounts exist. */
  start(client: RingraftClient, clock: Clock): void {
    // Heavy concurrency finds more bugs, but is slow.
    const isBusy = this.between(0, 3) === 0;
    this.again(clock, isBusy ? 20 : 100, () => this.writeChain(client));
    for (let hand = 0; hand < (isBusy ? busyHands : 1); hand++)
      this.again(clock, isBusy ? 10 : 50, () => this.pass(client));
    this.again(clock, isBusy ? 600 : 3000, async () => {
      this.isTaking = true;
      await this.backUp(client, clock).finally(() => {
        this.isTaking = false;
      });
    });
  }

  stop(): void {
    this.ending.abort();
  }

  private again(clock: Clock, mostMs: number, work: () => Promise<void>): void {
    const goOn = async (): Promise<void> => {
      while (!this.ending.signal.aborted) {
        await pause(clock, randomBetween(this.parts.random, 1, mostMs));
        await work().catch((error: unknown) => {
          if (!isRingraftError(error)) throw error;
        });
      }
    };
    goOn().catch(this.parts.fail);
  }

  private async writeChain(client: RingraftClient): Promise<void> {
    // A light load is enough between backups.
    if (!this.isTaking && this.between(0, 9) > 0) return;
    const next = this.written + 1;
    for (const key of chain) await client.put(this.parts.bucket.name, key, String(next));
    this.written = next;
  }

  /** Makes a transfer, but only while a backup is being taken. */
  private async pass(client: RingraftClient): Promise<void> {
    if (!this.isTaking) return;
    const at = this.between(0, purses.length - 1);
    const [from, to] = [purses[at], purses[(at + this.between(1, purses.length - 1)) % purses.length]] as [
      string,
      string,
    ];
    const moves = [
      { op: 'incr', key: from, by: -1 },
      { op: 'incr', key: to, by: 1 },
    ] as const;
    await client.transact(this.parts.bucket.name, { do: moves });
  }

  private readonly between = (min: number, max: number): number => randomBetween(this.parts.random, min, max);

  /**
   * Makes holds last as long as allowed. Meanwhile some shards are cut late, and some leaders return after another node
   * has led. That would hardly ever happen between two messages of a fast client.
   */
  private slow(client: RingraftClient, clock: Clock): Pick<RingraftClient, 'map' | 'askForBackup'> {
    const meddle = async (shardId: number, leader: string): Promise<void> => {
      const { map } = await client.map();
      const other = map.shards.find(({ id }) => id === shardId)?.replicas.find(({ nodeId }) => nodeId !== leader);
      if (other === undefined) return;
      await client.transferLeader(shardId, other.nodeId, 400);
      await client.transferLeader(shardId, leader, 400);
    };
    return {
      map: () => client.map(),
      askForBackup: async (node, request, timeoutMs) => {
        if (request.op === 'hold') return client.askForBackup(node, { ...request, forMs: 1000 }, timeoutMs);
        const [shard] = request.op === 'cut' ? request.shards : [];
        const what = shard === undefined ? 0 : this.between(0, 5);
        if (what > 2) await pause(clock, this.between(1, 200));
        if (what === 5 && shard !== undefined) await meddle(shard.shardId, node).catch(() => {});
        return client.askForBackup(node, request, timeoutMs);
      },
    };
  }

  private async copyShard(
    copy: ShardCheckpoint,
    read: (copy: ShardCheckpoint, part: CheckpointPart) => Promise<readonly Line[]>,
  ): Promise<readonly Copied[]> {
    const { since, ...whole } = copy;
    const keysOf = async (asked: ShardCheckpoint) => [
      ...(await read(asked, 'keys')),
      ...(await read(asked, 'settled')),
    ];
    const full = [fullCopy(await keysOf(whole))];
    const older = this.base?.chains.get(copy.shardId);
    if (since === undefined || older === undefined) return full;
    const built = [{ lines: await keysOf(copy), gone: await read(copy, 'gone'), whole: [] }, ...older];
    const [found, expected] = [built, full].map((copied) => textOfLines(restoredLines(copied, copy.timeMs)));
    this.parts.judge(found === expected ? undefined : `changes lead to\n${found}\nand it is\n${expected}`);
    this.increments++;
    return built;
  }

  private async backUp(client: RingraftClient, clock: Clock): Promise<void> {
    const { random, ledger, judge } = this.parts;
    const { signal } = this.ending;
    const [paidIn, written] = [ledger.paidIn, this.written];
    const cut = await takeCut({ client: this.slow(client, clock), clock, random, signal, base: this.base?.cut });
    const decided = await decidedAt({ client, clock, signal }, cut);
    const found = new Map<string, number>();
    const chains = new Map<number, readonly Copied[]>();
    const read = (copy: ShardCheckpoint, part: CheckpointPart) =>
      linesOf<Line>(
        streamOf({ client, clock, signal }, cut.name, copy, part, {
          decided: decided.get(copy.shardId),
          buckets: [this.parts.bucket.id],
        }),
      );
    for (const copy of cut.copies) {
      const copied = await this.copyShard(copy, read);
      chains.set(copy.shardId, copied);
      for (const line of restoredLines(copied, copy.timeMs)) {
        if (line.bucket === this.parts.bucket.id) found.set(String(keyIn(line)), Number(String(valueIn(line))));
      }
    }
    this.base = { cut: cut.name, chains };
    this.taken++;
    const amounts = ledger.accounts.map((account) => found.get(account) ?? Number.NaN);
    judge(ledger.wrongTotal(amounts, paidIn));
    const left = purses.reduce((sum, purse) => sum + (found.get(purse) ?? 0), 0);
    judge(left === 0 ? undefined : `${left} was made of nothing`);
    const links = chain.map((key) => found.get(key) ?? 0);
    const isInOrder = links.every((link, at) => link >= written && link <= (links[at - 1] ?? Number.POSITIVE_INFINITY));
    judge(isInOrder ? undefined : `keys that were written one after the other have ${links}, of ${written} before`);
  }
}
