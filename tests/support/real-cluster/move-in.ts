/** Real JetStream as the source of `kvctl move-in`, and the command as a process that a test can signal. */
import assert from 'node:assert';
import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type JetStreamManager, jetstreamManager } from '@nats-io/jetstream';
import { type KV, type KvEntry, Kvm, type KvOptions } from '@nats-io/kv';
import { type ConnectionOptions, connect } from '@nats-io/transport-node';
import { kvctlPath, type TestCluster } from '../cluster.js';
import { startNatsServer } from '../nats/nats-server.js';
import { until } from '../until.js';

type Test = { teardown(end: () => unknown): unknown };

/** The text of a nats-server configuration with JetStream, whose files are removed with the test. */
export function jetStreamConfig(t: Test, extraConfig = ''): string {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-jetstream-'));
  t.teardown(() => rmSync(directory, { recursive: true, force: true, maxRetries: 5 }));
  return `jetstream { store_dir: ${JSON.stringify(directory)}\n${extraConfig} }`;
}

export async function managerAt(t: Test, options: ConnectionOptions): Promise<JetStreamManager> {
  const connection = await connect(options);
  t.teardown(() => connection.close());
  return until('JetStream answers', () => jetstreamManager(connection, { timeout: 60_000 }));
}

export async function startSource(t: Test, config: string, login: ConnectionOptions = {}) {
  const nats = await startNatsServer(config);
  t.teardown(() => nats.stop());
  return { url: nats.url, manager: await managerAt(t, { servers: nats.url, ...login }) };
}

export const createKv = (manager: JetStreamManager, name: string, options: Partial<KvOptions> = {}): Promise<KV> =>
  new Kvm(manager.jetstream()).create(name, options);

export const openKv = (manager: JetStreamManager, name: string): Promise<KV> => new Kvm(manager.jetstream()).open(name);

/**
 * The millisecond in which the server stored an entry, read from the digits that it sent. The client's `created` passes
 * the nanoseconds through a double, which rounds the last 128 ns of a millisecond up to the next one.
 */
function storedAt(entry: KvEntry): string {
  const { reply } = (entry as unknown as { sm: { reply: string } }).sm;
  const nanoseconds = reply.split('.').find((token) => /^\d{19}$/.test(token));
  assert(nanoseconds, `no time in ${reply}`);
  return new Date(Number(nanoseconds.slice(0, -6))).toISOString();
}

/** Every retained version as a JetStream client sees it. This shares no code with the command's own comparison. */
export async function historyOf(manager: JetStreamManager, name: string): Promise<readonly string[]> {
  const lines: string[] = [];
  for await (const entry of await (await openKv(manager, name)).history()) {
    const value = Buffer.from(entry.value).toString('base64');
    lines.push(`${entry.revision} ${entry.key} ${entry.operation} ${storedAt(entry)} ${value}`);
  }
  return lines;
}

export function startMoveIn(t: Test, cluster: TestCluster, args: readonly string[], timeout = '60s') {
  const childArgs = [kvctlPath, ...cluster.targetArgs, '--timeout', timeout, '-o', 'json', 'move-in', ...args];
  const child = spawn(process.execPath, childArgs, { stdio: ['ignore', 'pipe', 'pipe'] });
  t.teardown(() => child.kill('SIGKILL'));
  const printed = { stdout: '', stderr: '' };
  for (const name of ['stdout', 'stderr'] as const)
    child[name].on('data', (bytes: Buffer) => {
      printed[name] += bytes.toString();
    });
  const ended = new Promise<typeof printed & { code: number | null }>((resolve) =>
    child.on('close', (code) => resolve({ code, ...printed })),
  );
  let hasEnded = false;
  child.on('close', () => {
    hasEnded = true;
  });
  return {
    ended,
    async untilPrinted(text: string): Promise<void> {
      await until(`kvctl prints "${text}"`, () => hasEnded || printed.stderr.includes(text));
      if (!printed.stderr.includes(text)) throw new Error(`kvctl ended before "${text}":\n${printed.stderr}`);
    },
    signal(signal: NodeJS.Signals) {
      child.kill(signal);
      return ended;
    },
  };
}
