/** A kvctl process that serves HTTP until Ctrl-C: `exporter`, `ui`. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { kvctlPath } from '../cluster.js';

export type KvctlServer = {
  /** The first line that it prints. */
  readonly url: string;
  /** Sends Ctrl-C, and resolves with the exit code. May be called again. */
  stop(): Promise<number | null>;
};

export async function startKvctlServer(args: readonly string[]): Promise<KvctlServer> {
  const child = spawn(process.execPath, [kvctlPath, ...args], { env: { ...process.env, NATS_URL: '' } });
  const closed = once(child, 'close');
  let stderr = '';
  child.stderr.on('data', (bytes) => {
    stderr += bytes;
  });
  const stop = async (): Promise<number | null> => {
    child.kill('SIGINT');
    return (await closed)[0];
  };
  for await (const url of createInterface({ input: child.stdout })) {
    child.stdout.resume();
    return { url, stop };
  }
  await closed;
  throw new Error(`kvctl ${args.join(' ')} printed no address:\n${stderr}`);
}
