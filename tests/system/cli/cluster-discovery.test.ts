/**
 * Goal: kvctl finds the local cluster from a subdirectory, and the only cluster on a server without its name. Method:
 * real processes, in directories of their own and on free ports.
 */
import { mkdirSync, realpathSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { killLocalCluster, startDetached, systemProcesses } from '../../../src/tools/local-cluster/index.js';
import { kvctlPath, kvdPath, runProgram } from '../../support/cluster.js';
import { inDirectory } from '../../support/temporary-directory.js';
import { until } from '../../support/until.js';

const env = { NATS_URL: '', KVCTL_TIMEOUT: '60s' };

async function kvctl(cwd: string, ...args: readonly string[]) {
  const { code, stdout, stderr } = await runProgram(kvctlPath, args, { cwd, env });
  return { code, out: stdout.toString(), err: stderr };
}

t.test('commands find their cluster', (t) =>
  inDirectory('finding', async (temporary) => {
    const root = realpathSync(temporary);
    const [project, elsewhere] = [join(root, 'project'), join(root, 'elsewhere')];
    const [state, deep] = [join(project, '.ringraft'), join(project, 'src', 'deep')];
    for (const path of [deep, join(elsewhere, '.git')]) mkdirSync(path, { recursive: true });
    try {
      const up = await kvctl(project, 'up', '--cluster', 'shop', '--nodes', '1', '--shards', '1', '--port', '0');
      t.equal(up.code, 0, up.err);
      t.match(up.err, 'the cluster "shop" is ready\n');
      const url = up.out.trim();

      t.match(await kvctl(deep, 'put', 'k', 'v'), { code: 0 });
      t.match(await kvctl(deep, '--get-yargs-completions', 'kvctl', 'node', 'stop', ''), { out: 'n1\n' });
      t.match(await kvctl(deep, 'node', 'start', 'n1'), { code: 0 });

      t.same(await kvctl(elsewhere, '-s', url, 'get', 'k'), await kvctl(project, 'get', 'k'));
      t.match(await kvctl(elsewhere, '-s', url, 'backup', 'create', 'backups'), { code: 0 });

      const config = join(root, 'other.json');
      const settings = { cluster: 'other', subjectPrefix: 'other', shards: 1, replication: 1, nodes: [{ id: 'n1' }] };
      writeFileSync(config, JSON.stringify({ ...settings, nats: { servers: [url] } }));
      const args = [kvdPath, '--config', config, '--node', 'n1', '--data', join(root, 'other'), '--processes', '1'];
      const other = startDetached(process.execPath, args, join(root, 'other.log'), process.env);
      try {
        const several = await until('both clusters respond', async () => {
          const ran = await kvctl(elsewhere, '-s', url, 'get', 'k');
          return ran.code === 0 ? undefined : ran;
        });
        const err = 'kvctl: CONFIG: found several clusters: other, shop. Choose one with --cluster\n';
        t.same(several, { code: 2, out: '', err });
        t.match(await kvctl(project, '-s', url.replace('nats://', ''), 'get', 'k'), { code: 0, out: 'v' });
      } finally {
        systemProcesses.signal(other, 'SIGKILL');
      }

      const stopped = `stopped 2 processes of the local cluster in ${state}\n`;
      t.same(await kvctl(deep, 'down'), { code: 0, out: '', err: stopped });
      t.same(await kvctl(deep, 'down'), {
        code: 0,
        out: '',
        err: `no local cluster is running (looked in ${state})\n`,
      });

      t.match(await kvctl(deep, 'get', 'k'), { code: 2, err: `\`cd ${project} && kvctl up\`` });

      t.match(await kvctl(project, 'up'), { code: 0, out: `${url}\n` });
      const separate = await runProgram(kvctlPath, ['up'], { cwd: deep, env: { ...env, RINGRAFT_DEFAULT_PORT: '0' } });
      t.match(separate, { code: 0, stderr: `\`cd ${project} && kvctl up\`` }, "it names the parent's cluster");
      t.equal((await kvctl(deep, 'get', 'k')).code, 3);
      t.equal((await kvctl(deep, 'down')).code, 0);
      t.equal((await kvctl(project, 'get', 'k')).out, 'v');
    } finally {
      await killLocalCluster(join(deep, '.ringraft'));
      await killLocalCluster(state);
    }
  }),
);
