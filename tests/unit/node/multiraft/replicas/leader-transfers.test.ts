/** Goal: the right replica is asked to take over, at the right time. Method: a leader whose Raft state the test sets. */
import test from '#ava';
import type { ReplicaId } from '../../../../../src/base/index.js';
import { isAboutAsSlow } from '../../../../../src/node/multiraft/disks/slow-disk.js';
import { LeaderHandOver } from '../../../../../src/node/multiraft/groups/hand-over.js';
import { LeaderTransfers } from '../../../../../src/node/multiraft/replicas/leader-transfers.js';
import { groupsOf } from '../../../../support/builders/groups.js';
import { fakeHostContext } from '../../../../support/fakes/contexts.js';

const aFollower = () => ({ state: 'replicate', matchIndex: 100, isActive: true, isResponsive: true });

/** Replica 1 leads, 2 is preferred, and no follower ever takes over. */
function aLeader(shardId = 1) {
  const followers = { 2: aFollower(), 3: aFollower() };
  const askedMs: number[] = [];
  const raft = {
    isLeader: true,
    lastIndex: 100,
    currentTerm: 7,
    transferTarget: 0,
    configuration: { voters: [1, 2, 3] },
    progressOf: (id: 2 | 3) => followers[id],
    isResponsive: (id: 2 | 3) => followers[id].isResponsive,
    transferLeadership(to: number, nowMs: number) {
      askedMs.push(nowMs);
      raft.transferTarget = to;
      return 'started';
    },
  };
  const nodes = new Map([2, 3].map((id) => [id, `n${id}`]));
  const group = { shardId, replicaId: 1, preferredLeader: 2, preferredNode: 'n2', raft, nodes, followers, askedMs };
  return Object.assign(group, { handOver: new LeaderHandOver(group as never) });
}

const transfersOf = (groups: readonly unknown[], slowNode?: string): LeaderTransfers =>
  new LeaderTransfers({
    ...fakeHostContext({ clock: { nowMs: () => 0 }, groups: groupsOf(groups), localMap: { current: {} } }),
    diskHealth: {
      isSlow: slowNode === 'n1',
      isFull: false,
      isStalled: false,
      isLogBlocked: () => false,
      hasFailedOn: () => false,
      isSlowOn: (node: string) => node === slowNode,
    },
  });

/** Runs `check` ten times a second. A transfer times out after `timeoutMs`. */
function run(
  { raft, askedMs }: ReturnType<typeof aLeader>,
  untilMs: number,
  timeoutMs: number,
  check: (nowMs: number) => unknown,
): void {
  for (let nowMs = 0; nowMs < untilMs; nowMs += 100) {
    check(nowMs);
    if (nowMs >= (askedMs.at(-1) ?? 0) + timeoutMs) raft.transferTarget = 0;
  }
}

test('a preferred replica that does not take over is retried with backoff, and at once in another term', (t) => {
  const leader = aLeader();
  const transfers = transfersOf([leader]);
  run(leader, 200_000, 0, (nowMs) => transfers.balance(nowMs));
  t.deepEqual(leader.askedMs, [0, 5000, 15_000, 35_000, 75_000, 135_000, 195_000]);
  leader.raft.currentTerm = 9;
  t.is(transfers.balance(200_000), 1);
});

test('a damaged leader pauses after each failed transfer, and asks a silent replica as soon as it responds', (t) => {
  const leader = aLeader();
  const { handOver, followers } = leader;
  const request = (nowMs: number): number | undefined => handOver.request('damage', handOver.activeVoters, nowMs);
  followers[3].isResponsive = false;
  run(leader, 100_000, 1000, request);
  t.deepEqual(leader.askedMs, [0, 2000, 5000, 10_000, 19_000, 36_000, 67_000, 98_000]);
  t.deepEqual(handOver.undeclined('damage', handOver.activeVoters), [3]);
  followers[3].isResponsive = true;
  t.is(request(100_000), 3);
  t.deepEqual(handOver.undeclined('damage', handOver.activeVoters), [3]);
});

test('the most up-to-date follower comes first, unless the successor is ready', (t) => {
  const targetOf = (reason: 'fullDisk' | 'unfit', successorNode?: string): number | undefined => {
    const { handOver, followers } = Object.assign(aLeader(), { successorNode });
    followers[2].matchIndex = 1;
    return handOver.request(reason, [1, 2, 3] as ReplicaId[], 0);
  };
  t.deepEqual([targetOf('fullDisk'), targetOf('fullDisk', 'n2'), targetOf('unfit', 'n2')], [3, 2, 3]);
});

test('a slow disk interrupts the repair of a follower once, and not again when the leadership returns', (t) => {
  const leader = Object.assign(aLeader(), { isRepairingFollower: true });
  const transfers = transfersOf([leader], 'n1');
  transfers.onTick(0);
  Object.assign(leader.raft, { currentTerm: 9, transferTarget: 0 });
  transfers.onTick(60_000);
  t.deepEqual(leader.askedMs, [0]);
});

test('a node with a slow disk divides its leaderships among the active followers', (t) => {
  const targetsOf = (isThirdActive: boolean): number[] => {
    const leaders = [1, 2, 3, 4].map((shardId) => aLeader(shardId));
    for (const { followers } of leaders) followers[3].isActive = isThirdActive;
    transfersOf(leaders, 'n1').onTick(0);
    return leaders.map(({ raft }) => raft.transferTarget);
  };
  t.deepEqual(targetsOf(true), [2, 3, 2, 3]);
  t.deepEqual(targetsOf(false), [2, 2, 2, 2]);
});

test('a disk that takes at least half as long as a slow one is no relief', (t) => {
  const isNoRelief = (writeMs: number) => isAboutAsSlow({ writeMs, isSlow: false }, { writeMs: 500, isSlow: true });
  t.deepEqual([1, 200, 400].map(isNoRelief), [false, false, true]);
});

test('one step transfers a sixteenth of the replicas of a node, and at least one', (t) => {
  const countOf = (length: number): number => transfersOf(Array.from({ length }, (_, id) => aLeader(id))).balance(0);
  t.deepEqual([3, 17, 32, 513].map(countOf), [1, 1, 2, 32]);
});

/** One attempt of a stopping node. Returns the target. */
function stop(leader: ReturnType<typeof aLeader>, unfitNode?: string): number {
  transfersOf([leader], unfitNode).transferAll(0);
  return leader.raft.transferTarget;
}

test('a stopping node tries the next follower after a timeout, unless that one is unfit', (t) => {
  for (const [unfitNode, next] of [
    [undefined, 3],
    ['n3', 2],
  ] as const) {
    const leader = aLeader();
    t.deepEqual([stop(leader, unfitNode), stop(leader, unfitNode)], [2, 2]);
    leader.raft.transferTarget = 0;
    t.is(stop(leader, unfitNode), next);
  }
});

test('a stopping node waits for a target that may be campaigning, but not for one that is dead or lacks entries', (t) => {
  const nextTarget = (progress: object): number => {
    const leader = aLeader();
    stop(leader);
    Object.assign(leader.followers[2], { isResponsive: false }, progress);
    return stop(leader);
  };
  t.deepEqual([{}, { state: 'probe' }, { matchIndex: 99 }].map(nextTarget), [2, 3, 3]);
});

test('a stopping node prefers an unfit voter to a learner', (t) => {
  const leader = aLeader();
  leader.raft.configuration.voters = [1, 3];
  t.is(stop(leader, 'n3'), 3);
});

function afterMoveToSlowNode(groups: readonly unknown[], isMapConfirmed: boolean): LeaderTransfers {
  const transfers = Object.assign(transfersOf(groups, 'n2'), { isMapConfirmed });
  for (const node of ['n1', 'n2'])
    transfers.onMap({ nodes: [{ id: 'n1' }, { id: 'n2' }], leadership: { mode: 'packed', node } } as never);
  return transfers;
}

test('a slow node keeps the leaders that have just moved to it, but gets no more', (t) => {
  const leader = aLeader();
  const transfers = afterMoveToSlowNode([leader], true);
  t.false(transfers.isUnfitToLead('n2' as never));
  t.is(transfers.balance(0), 0);
  transfers.transferAll(0);
  t.is(leader.raft.transferTarget, 3);
});

test('a move that a starting node catches up on does not count as recent', (t) => {
  t.false(afterMoveToSlowNode([], false).haveLeadersJustMoved);
});
