/** Goal: a mirror whose source is gone reports that, and is promoted only by force. Method: two real clusters, one of which is stopped. */
import { join } from 'node:path';
import t from '#tap';
import { readyCluster } from '../../../support/cluster.js';
import { isFollowing, untilMirror } from '../../../support/real-cluster/mirror-status.js';

t.test('a mirror whose source is gone reports what it has', async (t) => {
  const paris = await readyCluster(t, { nodes: 1 });
  const oslo = await readyCluster(t, { nodes: 1 });
  await (await paris.client()).put('default', 'k', 'v');
  const from = paris.nats.url;
  t.match(await oslo.kvctl(['mirror', 'create', 'copy', '--from', 'nats://me:secret@paris:4222']), { code: 2 });
  await oslo.output('mirror', 'create', 'copy', '--from', from, '--source', 'default');
  await untilMirror(oslo, 'copy', isFollowing);
  const backups = join(oslo.directory, 'backups');
  await oslo.output('backup', 'create', backups);
  await paris.stop();
  await untilMirror(oslo, 'copy', ({ state }) => state === 'fails');
  t.equal((await oslo.kvctl(['mirror', 'status'])).code, 1);
  const refused = await oslo.kvctl(['mirror', 'promote', 'copy', '-t', '10s']);
  t.not(refused.code, 0);
  t.match(refused.stderr, /--force/);
  const forced = await oslo.kvctl(['mirror', 'promote', 'copy', '-t', '10s', '--force']);
  t.match(forced.stdout.toString(), /later changes are lost/);
  const target = await oslo.client();
  t.equal((await target.get('copy', 'k'))?.value.toString(), 'v');
  await target.put('copy', 'k', 'mine');
  const restored = await oslo.output('backup', 'restore', backups, '--replace');
  t.match(restored, `copy: 1 key; it was a mirror of ${from}, and is now an independent bucket`);
  t.notMatch(restored, 'ringraft-mirrors', 'how far it was is not restored');
});
