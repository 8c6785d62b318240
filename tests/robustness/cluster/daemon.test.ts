/** Goal: kvd refuses an invalid setup with a useful message, and stops cleanly. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from '#tap';
import { kvdPath, readyCluster, runProgram, TestCluster } from '../../support/cluster.js';
import { errorTexts } from '../../support/wordings.js';

t.test('a configuration with mistakes is refused with every mistake named', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const path = join(directory, 'cluster.config.json');
  writeFileSync(
    path,
    JSON.stringify({ cluster: 'Bad Name', shards: 0, nodes: [{ id: 'n1' }], replication: 3, shard: 4 }),
  );
  const { code, stderr, stdout } = await runProgram(kvdPath, ['--config', path, '--node', 'n1']);
  t.equal(code, 2);
  const said = stderr + stdout.toString();
  for (const mistake of ['cluster', 'shards', 'replication', 'shard']) t.match(said, mistake);
});

t.test('an unknown node, a missing flag and a missing file are usage errors', async (t) => {
  const cluster = await TestCluster.create({ nodes: 1, shards: 1 });
  t.teardown(() => cluster.stop());
  const unknown = await runProgram(kvdPath, ['--config', cluster.configPath, '--node', 'n9']);
  t.equal(unknown.code, 2);
  t.match(unknown.stderr, /n9.*n1/s);
  t.equal((await runProgram(kvdPath, ['--config', cluster.configPath])).code, 2);
  t.equal((await runProgram(kvdPath, ['--config', '/nowhere.json', '--node', 'n1'])).code, 2);
  t.equal((await runProgram(kvdPath, ['--wrong'])).code, 2);
});

t.test('a data directory in use, or of another node, is refused, and so is a name in use', async (t) => {
  const cluster = await readyCluster(t, { nodes: 3, shards: 2, inProcess: ['n2', 'n3'] });
  const args = ['--config', cluster.configPath, '--log-format', 'json'];
  const second = await runProgram(kvdPath, [...args, '--node', 'n1']);
  t.equal(second.code, 3, 'another process holds it');
  t.match(second.stdout.toString() + second.stderr, 'LOCKED');
  const data = join(cluster.directory, 'data', 'n1');
  const foreign = await runProgram(kvdPath, [...args, '--node', 'n2', '--data', data]);
  t.equal(foreign.code, 3, 'it belongs to another node');
  t.match(foreign.stdout.toString() + foreign.stderr, /belongs to node n1/);
  const namesake = await runProgram(kvdPath, [...args, '--node', 'n1', '--data', join(cluster.directory, 'empty')]);
  t.equal(namesake.code, 3, 'another process has the name');
  t.match(namesake.stdout.toString(), /already running as process \d+ on \S+ with data directory .+\/n1\. Stop/);
  await cluster.signal('n1', 'SIGTERM');
  const reshaped = await runProgram(kvdPath, [...args, '--node', 'n1', '--set', 'shards=5']);
  t.equal(reshaped.code, 2, 'data that were placed otherwise');
  t.match(reshaped.stdout.toString() + reshaped.stderr, /shards is 5, but was 2 at bootstrap/);
  t.match(JSON.parse(readFileSync(join(data, 'identity.json'), 'utf8')), { nodeId: 'n1' });
});

t.test('a node that starts before NATS says so, waits for it, and can be stopped meanwhile', async (t) => {
  const cluster = await TestCluster.create({ nodes: 1, shards: 1 });
  t.teardown(() => cluster.stop());
  await cluster.nats.stop();
  const why = `"code":"UNREACHABLE","msg":"waiting for NATS: ${errorTexts.noServer} at ${cluster.nats.url}"`;
  cluster.startNode('n1');
  await cluster.untilLogged('n1', why);
  t.equal(await cluster.signal('n1', 'SIGTERM'), 0);
  cluster.startNode('n1');
  await cluster.untilLogged('n1', why);
  await cluster.nats.start();
  await cluster.untilLed();
});
