/** Goal: `kvctl history` explains a single version if the bucket keeps no more. */
import test from '#ava';
import { aBucket, aClusterMap } from '../../../../../support/builders/maps.js';
import { FakeClient, kvctl } from '../../../../../support/fakes/fake-client.js';

test('history says how to keep versions, only if the bucket keeps none', async (t) => {
  const remarkWith = async (settings: { history?: number }) => {
    const client = Object.assign(new FakeClient(), {
      clusterMap: { map: aClusterMap([], [], { buckets: [aBucket(settings)] }), leaders: [] },
      history: async () => ({ revision: 1, versions: [{ revision: 1, op: 'put', value: Buffer.from('v') }] }),
    });
    const { code, err } = await kvctl(['history', 'k'], { client });
    t.is(code, 0, err);
    return err;
  };
  t.regex(
    await remarkWith({}),
    /^bucket default keeps only the current version\. .*`kvctl bucket config default --history 10`/,
  );
  t.is(await remarkWith({ history: 5 }), '');
});
