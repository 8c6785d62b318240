// The shared body of the scripts in this folder: runs `kvctl fault NAME ...` on the cluster of the current directory.
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = join(dirname(fileURLToPath(import.meta.url)), '..', '..');
// A checkout may have to be built first. The installed package is built, and has no bootstrap script.
if (existsSync(join(root, 'scripts', 'bootstrap.mjs'))) {
  const { bootstrap } = await import('../bootstrap.mjs');
  await bootstrap({ natsServer: true });
}
const kvctl = join(root, 'dist', 'bin', 'kvctl.js');
// Ctrl-C reaches both processes. kvctl heals the fault, and this process waits for it.
process.on('SIGINT', () => {});
const { status } = spawnSync(process.execPath, [kvctl, 'fault', ...process.argv.slice(2)], { stdio: 'inherit' });
process.exitCode = status ?? 1;
