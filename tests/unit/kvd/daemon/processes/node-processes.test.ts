/**
 * Goal: flags, configuration and the files of earlier starts decide which nodes a kvd runs, and with how much memory.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import test from '#ava';
import {
  type DaemonFlags,
  loadNodeConfig,
  parseDaemonFlags,
  planNodeProcesses,
} from '../../../../../src/kvd/daemon/index.js';
import { inDirectory } from '../../../../support/temporary-directory.js';

const mebibyte = 1024 * 1024;
const cores = 3;

/** `files` are paths below the data directory. */
const membersFor = (line: string, nodes: readonly object[] = [{ id: 'n1' }], files: readonly string[] = []) =>
  inDirectory('members', async (directory) => {
    const path = join(directory, 'cluster.config.json');
    writeFileSync(path, JSON.stringify({ cluster: 'test', replication: 1, nodes, dataDirectory: '.' }));
    for (const file of files) {
      mkdirSync(join(directory, file, '..'), { recursive: true });
      writeFileSync(join(directory, file), '');
    }
    const args = line.split(' ').map((word) => word.replace('DIR', directory));
    const flags = parseDaemonFlags(['--config', path, ...args], {}) as DaemonFlags;
    const members = await planNodeProcesses(flags, loadNodeConfig(flags, {}), cores);
    return members.map((member) => ({ ...member, directory: relative(directory, member.directory) }));
  });

const rolesFor = async (...args: Parameters<typeof membersFor>) =>
  (await membersFor(...args)).map(({ nodeId, role, directory }) => `${nodeId} ${role} ${directory}`);

test('the first node keeps its name and its directory', async (t) => {
  t.deepEqual(await rolesFor('--node n1'), ['n1 first n1']);
  t.deepEqual(await rolesFor('--node n1 --processes cores'), ['n1 first n1', 'n1-p2 new n1-p2', 'n1-p3 new n1-p3']);
  t.deepEqual(await rolesFor('--node n1 --processes 2 --data DIR/own'), ['n1 first own', 'n1-p2 new own/n1-p2']);
});

test('siblings have the host that is given, or the name of the first', async (t) => {
  t.is((await membersFor('--node n1 --processes 2'))[1]?.first?.host, 'n1');
  t.is((await membersFor('--node n1 --processes 2', [{ id: 'n1', host: 'a' }]))[1]?.first?.host, 'a');
  t.is((await membersFor('--node n4 --join --cluster test --host b --processes 2'))[1]?.first?.host, 'b');
  await t.throwsAsync(membersFor('--node n1 --host b'), { message: /--host requires --join/ });
});

test('siblings that are no longer requested leave, and nodes that merely have such a name are left alone', async (t) => {
  const files = ['n1-p2/sibling', 'n1-p3/identity.json', 'n1-p10/sibling'];
  t.deepEqual(await rolesFor('--node n1 --processes 2', undefined, files), [
    'n1 first n1',
    'n1-p2 joined n1-p2',
    'n1-p10 leaving n1-p10',
  ]);
});

test('a sibling in the configuration is a founding node, if it is on the same host', async (t) => {
  const together = [
    { id: 'n1', host: 'a' },
    { id: 'n1-p2', host: 'a' },
  ];
  t.deepEqual(await rolesFor('--node n1 --processes 2', together), ['n1 first n1', 'n1-p2 founding n1-p2']);
  await t.throwsAsync(membersFor('--node n1', together, ['n1-p2/sibling']), {
    message: /Remove it from "nodes" in the configuration/,
  });
  await t.throwsAsync(membersFor('--node n1 --processes 2', [{ id: 'n1' }, { id: 'n1-p2' }]), {
    message: /the same "host"/,
  });
});

test('memory is divided among the nodes, and too little is refused with the minimum', async (t) => {
  const shares = async (flags: string) =>
    (await membersFor(`--node n1 ${flags}`)).map(({ memoryBytes = 0 }) => memoryBytes / mebibyte);
  t.deepEqual(await shares('--memory 192MiB'), [192]);
  t.deepEqual(await shares('--memory 464MiB --processes 2'), [192, 192]);
  await t.throwsAsync(shares('--memory 191MiB'), { code: 'CONFIG', message: /the minimum is 192MiB/ });
  await t.throwsAsync(shares('--memory 463MiB --processes 2'), { message: /2 processes; the minimum is 464MiB/ });
  await t.throwsAsync(shares(`--memory 256MiB --set engine.cacheBytes=${100 * mebibyte}`), {
    message: /the minimum is 296MiB/,
  });
});

test('an invalid count or size is refused', async (t) => {
  for (const count of ['0', '257', '1.5', 'many'])
    await t.throwsAsync(membersFor(`--node n1 --processes ${count}`), {
      code: 'CONFIG',
      message: /processes: must be a whole number from 1 to 256, or "cores"/,
    });
  await t.throwsAsync(membersFor('--node n1 --memory lots'), {
    code: 'CONFIG',
    message: /memory: must be a size such as "512MiB"/,
  });
  await t.throwsAsync(membersFor('--node n1 --processes 2 --faults f'), { message: /more than one process/ });
  await t.throwsAsync(membersFor(`--node ${'n'.repeat(61)} --join --cluster test --processes 2`), {
    message: /would exceed 63 characters/,
  });
});
