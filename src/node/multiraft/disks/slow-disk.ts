/**
 * Notices that this node's disk answers, but much later than the disks of the others, and lets those lead. What a leader writes
 * waits for its own disk, what a follower writes does not: a majority is faster without it.
 *
 * Invariants:
 * 1. Only a comparison counts: where all are slow alike, as on a busy machine, nobody is.
 * 2. Once slow, a disk has to be well for a while before its node leads again, and each time for longer than the last.
 *
 * A disk that does not answer at all is for `disk-watch.ts`.
 */
import type { Logger, NodeId } from '../../../base/index.js';
import type { ComparedDiskSpeed } from '../../../protocol/wire/index.js';
import type { Wal } from '../../../storage/wal/index.js';
import type { RaftPeers } from '../event-loop/peers.js';
import type { RaftGroups } from '../groups/groups.js';
import { giveUpLeading } from '../replicas/balance.js';
import { WriteTimes } from './write-times.js';

const lookEveryMs = 1000;
/** Faster than this no disk is slow, whatever others can do. */
const minSlowMs = 100;
const muchSlower = 5;
/** For so long it has to be: when all become slow at once, each hears of the others a little later. */
const suspectSeconds = 5;
/** A disk is well again below these: apart from the others, so that none goes back and forth between them. */
const maxWellMs = 50;
const littleSlower = 2;
const firstTrialSeconds = 10;
const longestTrialSeconds = 300;

export type SlowDiskParts = {
  readonly logger: Logger;
  readonly wal: Wal;
  readonly peers: RaftPeers;
  readonly groups: RaftGroups;
};

export type SlowDiskOf = ComparedDiskSpeed & { readonly nodeId: NodeId };

/** What half of them, at least, do not exceed. */
function usualOf(times: readonly number[]): number | undefined {
  return [...times].sort((a, b) => a - b)[(times.length - 1) >> 1];
}

export class SlowDisk {
  isSlow = false;
  private readonly times = new WriteTimes();
  private dueMs = 0;
  private slowSeconds = 0;
  /** Seconds in a row in which a slow disk was well, and how many it takes. */
  private wellSeconds = 0;
  private trialSeconds = firstTrialSeconds;
  /** Seconds since it was slow. */
  private soundSeconds = 0;

  constructor(private readonly parts: SlowDiskParts) {}

  get speed(): ComparedDiskSpeed {
    const { usualMs } = this.times;
    const othersMs = this.othersMs();
    return {
      writeMs: usualMs === undefined ? null : Math.ceil(usualMs),
      othersWriteMs: othersMs ?? null,
      isSlow: this.isSlow,
    };
  }

  /** Whoever knows that the disk here is slow has a reason to ask; an older node would ask again and again. */
  isPushedToLead(by: NodeId): boolean {
    return this.isSlow && this.parts.peers.isDiskSlow(by) === undefined;
  }

  /** Of all nodes, as they say themselves. */
  slowDisks(self: NodeId): readonly SlowDiskOf[] {
    const { peers } = this.parts;
    const slow = peers.disks().filter(({ isSlow }) => isSlow);
    const others = slow.map((disk) => ({ ...disk, othersWriteMs: this.othersMs(disk.nodeId) ?? null }));
    return this.isSlow ? [{ nodeId: self, ...this.speed }, ...others] : others;
  }

  /** Of every node but this one, or but `except`. */
  private othersMs(except?: NodeId): number | undefined {
    const known = this.parts.peers
      .disks()
      .flatMap(({ nodeId, writeMs }) => (writeMs === null || nodeId === except ? [] : [writeMs]));
    const { usualMs } = this.times;
    if (except !== undefined && usualMs !== undefined) known.push(Math.ceil(usualMs));
    return usualOf(known);
  }

  check(nowMs: number): void {
    if (nowMs < this.dueMs) return;
    this.dueMs = nowMs + lookEveryMs;
    const { wal, peers, groups } = this.parts;
    const lastMs = this.times.note(wal.statistics);
    const othersMs = this.othersMs();
    if (this.isSlow) this.lookForEnd(lastMs, othersMs);
    else this.lookForBeginning(othersMs);
    peers.tellDisk(this.speed);
    if (!this.isSlow) return;
    for (const group of giveUpLeading(groups, nowMs, (node) => peers.isDiskSlow(node) === true)) groups.mark(group);
    if (lastMs === undefined) this.writeSomething();
  }

  private lookForBeginning(othersMs: number | undefined): void {
    if (++this.soundSeconds > longestTrialSeconds) this.trialSeconds = firstTrialSeconds;
    const { usualMs } = this.times;
    if (usualMs === undefined || othersMs === undefined) return;
    this.slowSeconds = usualMs < Math.max(minSlowMs, muchSlower * othersMs) ? 0 : this.slowSeconds + 1;
    if (this.slowSeconds < suspectSeconds) return;
    this.slowSeconds = 0;
    this.isSlow = true;
    this.wellSeconds = 0;
    const times = { writeMs: Math.ceil(usualMs), othersWriteMs: othersMs };
    this.parts.logger.warn(times, 'the disk is much slower than those of the other nodes: they are to lead');
  }

  private lookForEnd(lastMs: number | undefined, othersMs = 0): void {
    // One write can take longer than it is between two looks.
    if (lastMs === undefined) return;
    this.wellSeconds = lastMs <= Math.max(maxWellMs, littleSlower * othersMs) ? this.wellSeconds + 1 : 0;
    if (this.wellSeconds < this.trialSeconds) return;
    this.isSlow = false;
    this.soundSeconds = 0;
    this.trialSeconds = Math.min(2 * this.trialSeconds, longestTrialSeconds);
    this.parts.logger.info({}, 'the disk is as fast as those of the other nodes again');
  }

  /** Where nobody writes nobody would ever know that the disk is well. */
  private writeSomething(): void {
    const { wal, groups } = this.parts;
    if (wal.writingSinceMs !== undefined) return;
    for (const { shardId } of groups) {
      wal.appendNothing(shardId);
      wal.commit((error) => {
        if (error !== undefined) groups.fail(error);
      });
      return;
    }
  }
}
