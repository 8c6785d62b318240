import test from '#ava';
import { type ReplicaId, replicaId } from '../../../../src/base/index.js';
import type { Group } from '../../../../src/node/multiraft/groups/group.js';
import { HandOverTries } from '../../../../src/node/multiraft/groups/hand-over-tries.js';
import { TransferTurns } from '../../../../src/node/multiraft/groups/transfer-turns.js';
import { balanceLeaders, handOverAll } from '../../../../src/node/multiraft/replicas/balance.js';

const silent = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {} };

/** A leader whose preferred replica answers heartbeats; what it was asked, and when. */
class Leader {
  readonly asked: number[] = [];
  nowMs = 0;
  readonly group = {
    shardId: 1,
    replicaId: replicaId(1),
    preferredLeader: replicaId(2),
    preferredNode: 'n2',
    handOverTries: new HandOverTries(),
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

  /** Looks ten times a second, as a node does. */
  run(untilMs: number): void {
    for (; this.nowMs < untilMs; this.nowMs += 100) {
      balanceLeaders([this.group as unknown as Group], this.nowMs, silent as never);
    }
  }
}

test('a preferred replica that does not take over, its disk being full, is asked less and less often', (t) => {
  const leader = new Leader();
  leader.run(400_000);
  t.deepEqual(leader.asked.slice(0, 5), [0, 5000, 15_000, 35_000, 75_000]);
  t.is(leader.asked.length, 4 + Math.ceil((400_000 - 75_000) / 60_000));
});

test('in another term the preferred replica is asked at once', (t) => {
  const leader = new Leader();
  leader.run(20_000);
  t.deepEqual(leader.asked, [0, 5000, 15_000]);
  leader.group.raft.currentTerm = 9;
  leader.run(20_100);
  t.is(leader.asked.at(-1), 20_000);
});

/** A leader of two followers that are up to date. Each `stop` is one try of a node that stops, and gives the follower that is being asked. */
function stoppingLeader(voters = [1, 2, 3]) {
  const dead = new Set<number>();
  const progress = [2, 3].map((id) => ({ replicaId: id, recentlyActive: true, matchIndex: 100, state: 'replicate' }));
  const status = { transferringTo: 0, progress };
  const raft = {
    ...{ isLeader: true, lastIndex: 100, currentTerm: 7, status, configuration: { voters } },
    progressOf: (id: number) => progress[id - 2],
    isResponsive: (id: number) => !dead.has(id),
    transferLeadership(to: number) {
      if (!voters.includes(to)) return 'notVoter';
      status.transferringTo = to;
      return 'started';
    },
  };
  const nodes = new Map([2, 3].map((id) => [id, `n${id}`]));
  const group = { replicaId: 1, raft, nodes, transferTurns: new TransferTurns() } as unknown as Group;
  const stop = (unfit?: string): number => {
    handOverAll([group], 0, (node) => node === unfit);
    return status.transferringTo;
  };
  return { stop, dead, timeOut: () => Object.assign(status, { transferringTo: 0 }) };
}

test('a node that stops asks the next follower after a time-out, unless that one is unfit', (t) => {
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

test('a node that stops does not wait for a follower that has died', (t) => {
  const { stop, dead } = stoppingLeader();
  dead.add(stop());
  t.is(stop(), 3);
});

test('a node that stops asks an unfit voter rather than a learner', (t) => {
  t.is(stoppingLeader([1, 3]).stop('n3'), 3);
});
