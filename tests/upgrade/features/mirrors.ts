/**
 * Mirrors between the upgraded cluster and a second site: one of each kind in each direction, and a leaderless bucket
 * that both sites write. In a rolling upgrade the second site stays on the release, and otherwise it is upgraded too.
 */
import { isDeepStrictEqual } from 'node:util';
import { text } from '../../../src/index.js';
import { collect } from '../../support/collect.js';
import { until } from '../../support/until.js';
import { startPresent, startRelease } from '../released-cluster.js';
import { isAtLeast } from '../releases.js';
import {
  type BuildPrograms,
  connectPrograms,
  createBucket,
  type FeatureScenario,
  ignoreRetryConflict,
  outcomeOf,
} from './feature.js';

const bucketOf = ({ store }: BuildPrograms, name: string) => store.bucket(name, { codec: text });

const contentsOf = async (site: BuildPrograms, name: string) =>
  Object.fromEntries((await collect(bucketOf(site, name).scan())).map(({ key, value }) => [key, value]));

const untilHolds = (site: BuildPrograms, name: string, expected: Readonly<Record<string, string>>) =>
  until(`bucket ${name} holds ${JSON.stringify(expected)}`, async () =>
    isDeepStrictEqual(await contentsOf(site, name), expected),
  );

export const mirrors: FeatureScenario = async (t, { cluster, released, isRolling }) => {
  const otherSite = await startRelease(t, released.build, { nodes: 1, shards: 2 });
  let remote = await connectPrograms(t, otherSite, released.build);
  const hasOrdered = isAtLeast(released.build, '0.3');
  for (const [name, source, mirror, sourceCluster] of [
    ['inbound', remote, released, otherSite],
    ['outbound', released, remote, cluster],
  ] as const) {
    await createBucket(source, name);
    await bucketOf(source, name).putMany(['kept', 'deleted'].map((key) => [key, 'before']));
    await mirror
      .kvctl('mirror', 'create', name, '--from', sourceCluster.nats.url)
      .catch(ignoreRetryConflict(mirror.build));
    await mirror
      .kvctl('mirror', 'create', 'shared', '--from', sourceCluster.nats.url, '--merge', 'set')
      .catch(ignoreRetryConflict(mirror.build));
    if (!hasOrdered) continue;
    await createBucket(source, `ordered-${name}`, { ordered: true, history: 3 });
    await bucketOf(source, `ordered-${name}`).put('key', 'before');
    await mirror.kvctl('mirror', 'create', `ordered-${name}`, '--from', sourceCluster.nats.url);
    await untilHolds(mirror, `ordered-${name}`, { key: 'before' });
  }
  await until('the released client knows the shared bucket', () => bucketOf(released, 'shared').add('tags', 'a'));
  await until('the other site knows the shared bucket', () => bucketOf(remote, 'shared').add('tags', 'b'));
  await untilHolds(released, 'inbound', { deleted: 'before', kept: 'before' });
  await untilHolds(remote, 'outbound', { deleted: 'before', kept: 'before' });
  for (const site of [released, remote]) await untilHolds(site, 'shared', { tags: '["a","b"]' });
  if (!isRolling) {
    await remote.close();
    await otherSite.signal('n1', 'SIGTERM');
  }

  return async (t, present) => {
    if (!isRolling) {
      startPresent(otherSite);
      await otherSite.untilSettled();
      remote = await connectPrograms(t, otherSite, present.build);
    }
    for (const [name, source, mirror] of [
      ['inbound', remote, present],
      ['outbound', present, remote],
    ] as const) {
      await bucketOf(source, name).delete('deleted');
      await bucketOf(source, name).put('added', 'after');
      await untilHolds(mirror, name, { added: 'after', kept: 'before' });
      t.equal(await outcomeOf(bucketOf(mirror, name).put('own', 'value')), 'BAD_REQUEST', `${name} is still read-only`);
      await bucketOf(source, name).put('last', 'after');
      t.match(await mirror.kvctl('mirror', 'promote', name), 'it has all that its source had');
      t.strictSame(
        await contentsOf(mirror, name),
        { added: 'after', kept: 'before', last: 'after' },
        `the ${mirror.build.name} site has followed the ${source.build.name} site`,
      );
      if (!hasOrdered) continue;
      await bucketOf(source, `ordered-${name}`).delete('key');
      await bucketOf(source, `ordered-${name}`).put('key', 'after');
      await untilHolds(mirror, `ordered-${name}`, { key: 'after' });
      const versionsAt = async (site: BuildPrograms) =>
        (await bucketOf(site, `ordered-${name}`).history('key'))?.versions;
      t.strictSame(await versionsAt(mirror), await versionsAt(source), 'an ordered mirror has every version');
    }
    await bucketOf(present, 'shared').add('tags', 'c');
    await bucketOf(remote, 'shared').add('tags', 'd');
    for (const site of [present, remote]) await untilHolds(site, 'shared', { tags: '["a","b","c","d"]' });
    t.pass('both sites have merged the writes of both');

    // Idle mirrors keep polling, which would keep both sites busy during all later checks.
    for (const name of hasOrdered ? ['shared', 'ordered-inbound'] : ['shared'])
      await present.client.admin.manage({ op: 'removeBucket', name });
    await remote.close();
    await otherSite.stop();
  };
};
