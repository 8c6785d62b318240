/** A bucket that a JetStream client created on the release keeps its settings, entries and markers for that client. */
import { connect, type KvEntry, StorageType } from 'nats';
import { collect } from '../../support/collect.js';
import { operationTimeoutMs } from '../doors.js';
import type { FeatureScenario } from './feature.js';

export const jetstreamDomain = 'store';

const lineOf = (entry: KvEntry): string => `${entry.revision} ${entry.operation} ${entry.key} ${entry.string()}`.trim();

export const jetstream: FeatureScenario = async (t, { cluster }) => {
  const connection = await connect({ servers: cluster.nats.url });
  t.teardown(() => connection.close());
  const untilServed = () =>
    Promise.all(cluster.nodeIds.map((id) => cluster.untilLogged(id, 'JetStream consumers are served')));
  await untilServed();
  const { views } = connection.jetstream({ domain: jetstreamDomain, timeout: operationTimeoutMs });
  const open = () => views.kv('Rooms', { history: 5, storage: StorageType.Memory, timeout: operationTimeoutMs });
  const kv = await open();
  await kv.update('hall', 'lit', await kv.create('hall', 'dark'));
  for (const key of ['study', 'attic']) await kv.put(key, 'dark');
  await kv.delete('study');
  await kv.purge('attic');
  const readHistory = async () => {
    const entries = await collect(await kv.history());
    return { lines: entries.map(lineOf), times: entries.map(({ created }) => created) };
  };
  const historyBefore = await readHistory();
  const lines = ['1 PUT hall dark', '2 PUT hall lit', '3 PUT study dark', '5 DEL study', '6 PURGE attic'];
  t.strictSame(historyBefore.lines, lines, 'the release serves a JetStream client');
  const { config, created } = (await kv.status()).streamInfo;

  return async (t) => {
    await untilServed();
    t.has((await (await open()).status()).streamInfo, { config, created }, 'the bucket opens with the same settings');
    t.strictSame(await readHistory(), historyBefore, 'its history has every entry and time');
    t.strictSame(await collect(await kv.keys()), ['hall']);
    await t.rejects(kv.update('hall', 'dim', 1), { message: 'wrong last sequence: 2' });
    const watch = await kv.watch({ resumeFromRevision: 5 });
    await kv.update('hall', 'dim', 2);
    const watchedLines: string[] = [];
    for await (const entry of watch) if (watchedLines.push(lineOf(entry)) === 3) break;
    t.strictSame(
      watchedLines,
      [...lines.slice(3), '7 PUT hall dim'],
      'a watcher resumes from a revision of the release',
    );
  };
};
