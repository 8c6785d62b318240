/**
 * Goal: the exporter and the web console show a real cluster as it is, and the console changes it.
 * Method: `kvctl exporter` and `kvctl ui` are asked over HTTP, before and after a node is killed. No Prometheus or browser is needed.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import type { PollResult } from '../../src/tools/console/messages/cluster.js';
import type { KeyChanges, KeyPage } from '../../src/tools/console/messages/keys.js';
import { hangGuardMs } from '../support/hang-guard.js';
import { startKvctlServer } from '../support/kvctl-server.js';
import { readyCluster } from '../support/ready-cluster.js';
import { until } from '../support/until.js';

t.setTimeout(hangGuardMs);

const cluster = await readyCluster(t, { shards: 2 });
const client = await cluster.client();
const exporter = await startKvctlServer([...cluster.target, '-t', '60s', 'exporter', '--http', '0']);
t.teardown(exporter.stop);
const ui = await startKvctlServer([...cluster.target, '-t', '60s', 'ui']);
t.teardown(ui.stop);

const scrape = async (): Promise<string> => (await fetch(exporter.url)).text();

/** The values of a metric's series, in the order of the text. */
const valuesOf = (text: string, name: string): readonly number[] =>
  Array.from(text.matchAll(new RegExp(`^${name}(?:\\{.*\\})? (\\S+)$`, 'gm')), ([, value]) => Number(value));

/** Waits for the console's first matching server-sent event of this name, and returns its data. */
async function untilEvent<T>(
  path: string,
  name: string,
  isWanted: (data: T) => boolean | Promise<boolean>,
): Promise<T> {
  const { body } = await fetch(`${ui.url}${path}`);
  let unread = '';
  for await (const text of body?.pipeThrough(new TextDecoderStream()) ?? []) {
    const events = (unread + text).split('\n\n');
    unread = events.pop() as string;
    for (const event of events) {
      const [, its, data = ''] = /^event: (.*)\ndata: (.*)$/.exec(event) ?? [];
      if (its === name && (await isWanted(JSON.parse(data)))) return JSON.parse(data);
    }
  }
  throw new Error(`${path} ended before the wanted event`);
}

const post = (path: string, fields: object): Promise<Response> =>
  fetch(`${ui.url}${path}`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ bucket: 'default', ...fields }),
  });

t.test('the exporter has the metrics of all nodes and of the cluster', async (t) => {
  const writes = (text: string) => valuesOf(text, 'ringraft_write_seconds_count').reduce((sum, n) => sum + n, 0);
  const before = writes(await scrape());
  for (let at = 0; at < 10; at++) await client.put('other', `key-${at}`, 'value');
  const text = await until('every shard has a leader', async () => {
    const scraped = await scrape();
    return valuesOf(scraped, 'ringraft_cluster_shards_without_leader')[0] === 0 && scraped;
  });
  t.ok(writes(text) >= before + 10, 'the writes are counted');
  t.same(valuesOf(text, 'ringraft_up'), [1, 1, 1]);
  t.same(valuesOf(text, 'ringraft_cluster_nodes'), [3]);
  t.same(valuesOf(text, 'ringraft_cluster_shards'), [2]);
  t.match(await cluster.output('metrics', 'n2'), /^ringraft_wal_sync_seconds_count\{.*node="n2".*\} [1-9]/m);
});

t.test('the console serves its page, and shows a healthy cluster', async (t) => {
  t.match(await (await fetch(ui.url)).text(), '<title>Ringraft');
  const look = await untilEvent<PollResult>('looks', 'look', (seen) => seen.cluster?.isWell === true);
  t.equal(look.cluster?.sentence, 'All is well: 3 nodes, 2 shards, each with a leader.');
});

t.test('the console writes, lists and watches keys', async (t) => {
  t.equal((await post('put', { name: 'user/anna', text: 'Anna', revision: 0 })).status, 200);
  t.equal(await cluster.output('get', 'user/anna'), 'Anna');
  t.equal((await post('put', { name: 'user/anna', text: 'too late', revision: 0 })).status, 409);
  const { rows } = (await (await fetch(`${ui.url}keys?bucket=default&prefix=user/`)).json()) as KeyPage;
  t.same(
    rows.map(({ name, preview }) => [name, preview]),
    [['user/anna', 'Anna']],
  );
  const { changes } = await untilEvent<KeyChanges>('changes?bucket=default&prefix=new/', 'changes', async (told) => {
    if (told.changes.length === 0) await client.put('default', 'new/key', 'live');
    return told.changes.length > 0;
  });
  t.match(changes, [{ row: { name: 'new/key', preview: 'live' } }]);
});

t.test('a finished backup shows in status, the metrics and the console, and leaves the map as it is', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-last-backup-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const isNone = async () => /^last good backup: none recorded$/m.test(await cluster.output('status'));
  await until('the feature level has risen', isNone);
  await cluster.output('backup', 'create', join(directory, 'one'), '--consistency', 'one');
  t.ok(await isNone(), 'a backup that is not of one moment does not count');
  const history = await cluster.output('cluster', 'history', '-o', 'json');
  await cluster.output('backup', 'create', join(directory, 'whole'));
  t.match(await cluster.output('status'), /^last good backup: .* ago, in ".*whole\/"$/m);
  t.equal(await cluster.output('cluster', 'history', '-o', 'json'), history);
  const { lastBackup } = JSON.parse(await cluster.output('status', '-o', 'json'));
  await until('every replica of the system shard reports it', async () => {
    const times = valuesOf(await scrape(), 'ringraft_last_backup_timestamp_seconds');
    return times.filter((seconds) => seconds === lastBackup.takenAtMs / 1000).length === 3;
  });
  const isShown = (look: PollResult) => look.cluster?.findings.some(({ text }) => /backup: .* ago/.test(text)) === true;
  await t.resolves(untilEvent('looks', 'look', isShown));
});

t.test('both show a node that died, and end at Ctrl-C', async (t) => {
  await cluster.signal('n3', 'SIGKILL');
  t.match(await scrape(), /^ringraft_up\{.*node="n3".*\} 0$/m);
  // The console shows the node as silent before the cluster judges it dead.
  const isDegraded = ({ cluster: seen }: PollResult): boolean =>
    seen?.isWell === false && seen.nodes.some(({ id, state }) => id === 'n3' && state !== 'up');
  await t.resolves(untilEvent('looks', 'look', isDegraded), 'the console shows the cluster as degraded');
  t.same([await exporter.stop(), await ui.stop()], [130, 130]);
});
