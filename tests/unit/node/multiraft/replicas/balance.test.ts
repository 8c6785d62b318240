import test from '#ava';
import { type ReplicaId, replicaId } from '../../../../../src/base/index.js';
import type { RaftGroup } from '../../../../../src/node/multiraft/groups/group.js';
import { TransferBackoff } from '../../../../../src/node/multiraft/groups/transfer-backoff.js';
import { TransferTargets } from '../../../../../src/node/multiraft/groups/transfer-targets.js';
import {
  balanceLeaders,
  shedLeaderships,
  transferAllLeaderships,
} from '../../../../../src/node/multiraft/replicas/balance.js';

const silent = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {} };

/** A fake leader whose preferred replica answers heartbeats. It records the transfer requests and their times. */
class Leader {
  readonly asked: number[] = [];
  nowMs = 0;
  readonly group = {
    shardId: 1,
    replicaId: replicaId(1),
    preferredLeader: replicaId(2),
    preferredNode: 'n2',
    transferBackoff: new TransferBackoff(),
    raft: {
      isLeader: true,
      lastIndex: 100,
      currentTerm: 7,
      progressOf: () => ({ state: 'replicate', matchIndex: 90, isActive: true }),
      isResponsive: () => true,
      transferLeadership: (_to: ReplicaId, nowMs: number) => {
        this.asked.push(nowMs);
        return 'started';
      },
    },
  };

  /** Runs the check ten times a second, as a node does. */
  run(untilMs: number): void {
    for (; this.nowMs < untilMs; this.nowMs += 100) {
      balanceLeaders(new Set([this.group as unknown as RaftGroup]), this.nowMs, silent as never);
    }
  }
}

test('a preferred replica that does not take over, because its disk is full, is retried with backoff', (t) => {
  const leader = new Leader();
  leader.run(400_000);
  t.deepEqual(leader.asked.slice(0, 5), [0, 5000, 15_000, 35_000, 75_000]);
  t.is(leader.asked.length, 4 + Math.ceil((400_000 - 75_000) / 60_000));
});

test('a slow disk interrupts the repair of a follower once, and not again when the leadership returns', (t) => {
  const { group: fake } = new Leader();
  const raft = { ...fake.raft, configuration: { voters: [1, 2] }, status: { transferringTo: 0 } };
  const deps = { raft, nodes: new Map([[2, 'n2']]), transferTargets: new TransferTargets(), isRepairingFollower: true };
  const group = { ...fake, ...deps } as unknown as RaftGroup;
  t.is(shedLeaderships([group], 0, () => false).length, 1);
  raft.currentTerm += 2;
  t.is(shedLeaderships([group], 60_000, () => false).length, 0);
});

test('one step transfers a sixteenth of the replicas of a node, and at least one', (t) => {
  const transfersOf = (replicas: number): number => {
    const groups = new Set(Array.from({ length: replicas }, () => new Leader().group as unknown as RaftGroup));
    return balanceLeaders(groups, 0, silent as never).length;
  };
  t.deepEqual([3, 17, 32, 513].map(transfersOf), [1, 1, 2, 32]);
});

test('in another term the preferred replica is asked at once', (t) => {
  const leader = new Leader();
  leader.run(20_000);
  t.deepEqual(leader.asked, [0, 5000, 15_000]);
  leader.group.raft.currentTerm = 9;
  leader.run(20_100);
  t.is(leader.asked.at(-1), 20_000);
});

/**
 * A leader with two up-to-date followers. Each `stop` is one transfer attempt of a stopping node, and returns the
 * target follower.
 */
function stoppingLeader(voters = [1, 2, 3]) {
  const dead = new Set<number>();
  const progress = [2, 3].map((id) => ({ replicaId: id, recentlyActive: true, matchIndex: 100, state: 'replicate' }));
  const status = { transferringTo: 0, progress };
  const raft = {
    isLeader: true,
    lastIndex: 100,
    currentTerm: 7,
    status,
    configuration: { voters },
    progressOf: (id: number) => progress[id - 2],
    isResponsive: (id: number) => !dead.has(id),
    transferLeadership(to: number) {
      if (!voters.includes(to)) return 'notVoter';
      status.transferringTo = to;
      return 'started';
    },
  };
  const nodes = new Map([2, 3].map((id) => [id, `n${id}`]));
  const group = { replicaId: 1, raft, nodes, transferTargets: new TransferTargets() } as unknown as RaftGroup;
  const stop = (unfit?: string): number => {
    transferAllLeaderships([group], 0, (node) => node === unfit);
    return status.transferringTo;
  };
  return { stop, dead, timeOut: () => Object.assign(status, { transferringTo: 0 }) };
}

test('a stopping node tries the next follower after a timeout, unless that one is unfit', (t) => {
  for (const [unfit, next] of [
    [undefined, 3],
    ['n3', 2],
  ] as const) {
    const { stop, timeOut } = stoppingLeader();
    t.deepEqual([stop(unfit), stop(unfit)], [2, 2]);
    timeOut();
    t.is(stop(unfit), next);
  }
});

test('a stopping node does not wait for a dead follower', (t) => {
  const { stop, dead } = stoppingLeader();
  dead.add(stop());
  t.is(stop(), 3);
});

test('a stopping node prefers an unfit voter to a learner', (t) => {
  t.is(stoppingLeader([1, 3]).stop('n3'), 3);
});
