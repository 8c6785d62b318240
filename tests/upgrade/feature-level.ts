/**
 * The feature level during an upgrade. New records and messages are used only once every node supports them, and from then on a
 * node of the release cannot come back.
 */
import { renameSync, rmSync } from 'node:fs';
import type { Test } from 'tap';
import { newestFeatureLevel } from '../../src/base/index.js';
import type { DirectClient } from '../../src/client/direct/index.js';
import { featureLevelOf } from '../../src/protocol/wire/index.js';
import type { TestCluster } from '../support/cluster.js';
import { identityIn } from './directories.js';
import type { Build } from './releases.js';
import { until, untilHealthy } from './replacement.js';

const currentLevel = async (client: DirectClient): Promise<number> => featureLevelOf((await client.map()).map);

export const untilLevel = (cluster: TestCluster, client: DirectClient, expectedLevel: number): Promise<void> =>
  until(`the feature level is ${expectedLevel}`, cluster, async () => {
    const level = await currentLevel(client);
    return level === expectedLevel ? undefined : `it is ${level}`;
  });

type Builds = { readonly released: Build; readonly present: Build };

/** Takes an upgraded cluster on the newest level, and starts released nodes where they must not run. */
export async function checkReleaseIsRefused(
  t: Test,
  cluster: TestCluster,
  { released, present }: Builds,
  client: DirectClient,
): Promise<void> {
  const directory = cluster.dataDirectoryOf('n3');
  t.equal(identityIn(directory).formatVersion, newestFeatureLevel);
  await cluster.signal('n3', 'SIGTERM');
  cluster.kvd = released.kvd;
  const refusedNode = cluster.startNode('n3');
  t.equal(await refusedNode.exited, 1, 'a released kvd does not start on the directory');
  t.match(refusedNode.log.join(''), `has data format ${present.level}`);

  const joiningNode = cluster.joinNode('n4');
  // It exits when it is refused, which is no crash.
  void joiningNode.exited;
  await until('the released node is told why it is not taken in', cluster, async () => {
    const log = joiningNode.log.join('');
    return log.includes(`needs feature level ${newestFeatureLevel}`) ? undefined : log;
  });
  const { map } = await client.map();
  t.notOk(
    map.nodes.some(({ id }) => id === 'n4'),
    'and it is not',
  );
  await cluster.signal('n4', 'SIGKILL');

  renameSync(directory, `${directory} of before`);
  const emptiedNode = cluster.startNode('n3');
  t.equal(await emptiedNode.exited, 2, 'nor does it start on an empty directory');
  t.match(emptiedNode.log.join(''), `has feature level ${present.level}, but this kvd supports only ${released.level}`);
  rmSync(directory, { recursive: true });
  renameSync(`${directory} of before`, directory);
  cluster.kvd = undefined;
  cluster.startNode('n3');
  await untilHealthy(cluster, present);
}
