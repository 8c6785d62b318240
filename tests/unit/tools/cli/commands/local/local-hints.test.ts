/** Goal: commands mention what only the local cluster's files know. Method: a local cluster without processes. */
import { join } from 'node:path';
import test from '#ava';
import { ledgerOf, recordAdded, recordNodeRemoved } from '../../../../../../src/tools/local-cluster/index.js';
import { FakeLocal } from '../../../../../support/fakes/fake-local.js';

test('the status names an injected fault until it is healed', async (t) => {
  const local = new FakeLocal();
  t.teardown(() => local.remove());
  const ledger = ledgerOf(local.directory);
  const { id } = ledger.add({ kind: 'isolate', node: 'n1' });
  const status = async () => String((await local.run(['status'])).out);
  t.regex(await status(), /^injected fault: isolate n1\. To end it, run `kvctl fault heal isolate-1`$/m);
  ledger.remove(id);
  t.notRegex(await status(), /injected/);
});

test('init --secure lists the present members of the local cluster', async (t) => {
  const local = new FakeLocal();
  t.teardown(() => local.remove());
  recordAdded(local.directory, { id: 'n4', zone: 'z4', weight: 2 });
  recordNodeRemoved(local.directory, 'n2');
  const { out, err } = await local.run(['init', '--secure', join(local.directory, 'keys')]);
  const expected = ['--node n1', '--node n3', '--node n4 --join --cluster test --zone z4 --weight 2'];
  t.deepEqual(
    String(out)
      .match(/--node .*/g)
      ?.slice(),
    expected,
    err,
  );
});
