/** Goal: every stray is named once, with the worst state that a node reports. Method: written reports. */
import test from '#ava';
import { nodeId, systemShardId } from '../../../../src/base/index.js';
import { ClusterHealth } from '../../../../src/protocol/health/index.js';
import type { StrayNode } from '../../../../src/protocol/wire/index.js';
import { findingText } from '../../../../src/tools/cli/diagnostics/findings.js';
import { checkStrays, verdictOf } from '../../../../src/tools/health/index.js';
import { assertLines } from '../../../support/assert-lines.js';
import { aClusterMap } from '../../../support/builders/maps.js';
import { aNode, aShard } from '../../../support/builders/statuses.js';

const n1: StrayNode = { node: nodeId('n1'), clusterId: 'ab', host: 'db1', state: 'withdrawn', hasMajority: false };
const n2: StrayNode = { node: nodeId('n2'), clusterId: 'ab', state: 'withdrawn', hasMajority: false };

const linesOf = (...reports: (readonly StrayNode[])[]): readonly string[] =>
  checkStrays([{ status: undefined }, ...reports.map((strays) => ({ status: { cluster: 'main', strays } }))]).map(
    (finding) => `${finding.severity}: ${findingText(finding).split('. ')[0]}`,
  );

test('withdrawn strays are one warning', (t) => {
  t.deepEqual(linesOf([n2], [], [n1, n2]), [
    'warning: stray nodes n1 on db1, n2 of another cluster named main (id ab): withdrawn, so it serves no clients',
  ]);
});

test('a second majority is a problem, even if only one node sees it', (t) => {
  assertLines(t, linesOf([{ ...n2, state: 'serving', hasMajority: true }], [n2]), [
    /^problem: stray node n2 .* main \(id ab\): it has a majority, and accepts writes$/,
  ]);
});

test('the verdict does not promise that all requests work while a stray answers some', (t) => {
  const sentenceWith = (stray: StrayNode): string => {
    const status = aNode('n1', [aShard({ shardId: systemShardId, role: 'leader' })], { strays: [stray] });
    const health = new ClusterHealth(aClusterMap([status.nodeId], []), [{ id: status.nodeId, state: 'up', status }]);
    return verdictOf(health, ['a problem']).sentence;
  };
  t.regex(sentenceWith({ ...n2, state: 'serving' }), /Reads and writes that reach this cluster work;/);
  t.regex(sentenceWith(n2), /Reads and writes work;/);
});
