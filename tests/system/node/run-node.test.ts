/**
 * Goal: `runNode` releases its files, sockets and timers, after a failed start too.
 * Method: a program runs a node three times on one directory. A held lock fails the next run, and an open socket or a
 * periodic timer keeps the program from ending.
 */
import { execFile } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import t from '#tap';
import { startNatsServer } from '../../support/nats/nats-server.js';

const program = fileURLToPath(new URL('../../support/node-restarts.js', import.meta.url));

t.test('a process runs a node again after it has stopped or failed, and then ends by itself', async (t) => {
  const server = await startNatsServer();
  t.teardown(() => server.stop());
  const directory = await mkdtemp(join(tmpdir(), 'ringraft-run-node-'));
  t.teardown(() => rm(directory, { recursive: true, force: true }));
  const config = join(directory, 'config.json');
  await writeFile(
    config,
    JSON.stringify({
      cluster: 'restarts',
      shards: 1,
      replication: 1,
      nodes: [{ id: 'n1', zone: 'a' }],
      jetstreamDefault: true,
    }),
  );
  const flags = {
    config,
    node: 'n1',
    nats: server.url,
    data: join(directory, 'n1'),
    http: '0',
    faults: join(directory, 'faults.json'),
  };
  const args = Object.entries(flags).flatMap(([name, value]) => [`--${name}`, value]);
  const { stdout } = await promisify(execFile)(process.execPath, [program, ...args], { timeout: 60_000 });
  t.equal(stdout, 'stopped\nCONFIG\nstopped\n');
});
