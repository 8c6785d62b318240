/**
 * Goal: a sole voter, which leads without an election, sends a learner no entry of a term that it could reuse after a
 * crash.
 */
import test from '#ava';
import { noReplica, replicaId, seededRandom } from '../../../../src/base/index.js';
import { Raft } from '../../../../src/raft/index.js';
import { testOptions } from '../harness.js';

test('a sole voter sends appends to a learner once its term is durable, and not before', (t) => {
  const [voter, learner] = [replicaId(1), replicaId(2)];
  const configuration = { voters: [voter], outgoing: [], learners: [learner], learnersNext: [] };
  const stored = {
    hardState: { currentTerm: 0, votedFor: noReplica, commitIndex: 0 },
    snapshot: { index: 0, term: 0, configuration },
    entries: [],
    appliedIndex: 0,
  };
  const raft = new Raft({ ...testOptions, replicaId: voter }, seededRandom(1), stored, 0);
  const appends = (): number => raft.ready().messages.filter(({ type }) => type === 'AppendRequest').length;
  raft.tick(1);
  t.true(raft.isLeader);
  t.is(appends(), 0);
  raft.persisted(raft.lastIndex, raft.currentTerm);
  t.is(appends(), 1);
});
