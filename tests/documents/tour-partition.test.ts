/**
 * Goal: the tour's partitioned cluster keeps the writes of both sides, and is removed afterwards, also when the tour is
 * interrupted. Method: that part of the real tour alone, in a directory that is inspected afterwards.
 */
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { connect } from '../../src/client/connection/index.js';
import type { DirectClient } from '../../src/client/direct/index.js';
import type { GetResult } from '../../src/protocol/calls/index.js';
import { type PartitionDemo, runPartitionDemo } from '../../src/tools/cli/quickstart/partition.js';
import { isRunning, type LocalState, readState, serverUrlsOf } from '../../src/tools/local-cluster/index.js';
import { inDirectory } from '../support/temporary-directory.js';

type Ground = {
  readonly cut: PartitionDemo;
  readonly said: string[];
  readonly directory: string;
  readonly interrupt: () => void;
};

/** A read that follows one with siblings returns an earlier result, as if another replica had not responded in time. */
function missSiblingsInTurn(client: DirectClient): void {
  const get = client.get.bind(client);
  const results: (GetResult | undefined)[] = [];
  client.get = async (bucket, key, options) => {
    const hadSiblings = (results.at(-1)?.siblings?.length ?? 0) > 1;
    results.push(hadSiblings ? results.at(-2) : await get(bucket, key, options));
    return results.at(-1);
  };
}

const onGround = (work: (ground: Ground) => Promise<void>, env = process.env): Promise<void> =>
  inDirectory('cut', async (stateDirectory) => {
    const configPath = join(stateDirectory, 'some.config.json');
    writeFileSync(configPath, JSON.stringify({ cluster: 'cut', nodes: ['n1', 'n2', 'n3'].map((id) => ({ id })) }));
    const stop = new AbortController();
    const interrupted = new Promise<never>((_, reject) => {
      stop.signal.addEventListener('abort', () => reject(new Error('interrupted')));
    });
    interrupted.catch(() => {});
    const said: string[] = [];
    const { stdout: out, stderr: err, stdin } = process;
    const cut: PartitionDemo = {
      io: { out, err, in: stdin, env, signal: stop.signal },
      connect: async (state, timeoutMs, node) => {
        const client = await connect({
          config: undefined,
          servers: serverUrlsOf(state),
          cluster: state.cluster,
          timeoutMs,
          node,
        });
        if (node === 'n2') missSiblingsInTurn(client);
        return client;
      },
      configPath,
      stateDirectory,
      printLine: (text) => said.push(text),
      interrupted,
    };
    await work({ cut, said, directory: join(stateDirectory, 'cut'), interrupt: () => stop.abort() });
  });

t.test('writes on both sides of a partition survive, and one write resolves them', (t) =>
  onGround(async ({ cut, said, directory }) => {
    t.same(await runPartitionDemo(cut), [['carts written on both sides of a partition, and kept', '2 of 2']]);
    t.match(
      said.join('\n'),
      /partitioned into n1 \| n2, n3.*\n.*at n1: "tea, honey" is written.*\n.*at n2: "tea, two cups"/,
    );
    t.match(said.at(-1), 'all clients read "tea, honey, two cups" now');
    t.notOk(existsSync(directory));
  }),
);

t.test('an interrupted tour stops its cluster', (t) =>
  onGround(async ({ cut, said, directory, interrupt }) => {
    let state: LocalState | undefined;
    const printLine = (text: string): void => {
      said.push(text);
      if (!text.includes('partitioned into')) return;
      state = readState(directory);
      interrupt();
    };
    await t.rejects(runPartitionDemo({ ...cut, printLine }), { message: 'interrupted' });
    const { nodes = [], brokers = [], topology } = state ?? {};
    t.equal(nodes.length + brokers.length, 6);
    t.notOk([...nodes, ...brokers, topology?.faultServer].some((each) => each !== undefined && isRunning(each)));
    t.notOk(existsSync(directory));
  }),
);

t.test('the partition is skipped, with the reason, if no such cluster can run', (t) =>
  onGround(
    async ({ cut, said, directory }) => {
      t.same(await runPartitionDemo(cut), []);
      t.match(said.join('\n'), /^ {2}skipped, because a second cluster could not be started: .*no-such-program/s);
      t.notOk(existsSync(directory));
    },
    { ...process.env, NATS_SERVER: '/no-such-program' },
  ),
);
