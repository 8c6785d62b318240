/** Goal: only a terminal gets abbreviated values. Method: every command that prints values in a table, over a fake client. */
import test from '#ava';
import type { ChangePage } from '../../../../../src/client/connection/index.js';
import { FakeClient, kvctl } from '../../../../support/fakes/fake-client.js';

const key = Buffer.from('k');
const value = Buffer.from(`${'x'.repeat(100)}  two spaces\nend `);

async function printed(line: string, isTTY: boolean): Promise<string> {
  const client = new FakeClient();
  await client.put('default', key, value);
  client.transactionResult = {
    succeeded: true,
    results: [{ op: 'get', bucket: 'default', key, found: true, value, revision: 1 }],
  };
  client.history = async () => ({
    versions: [{ op: 'put', revision: 1, value }],
    revision: 1,
    more: false,
    consistency: 'linearizable',
    maybeStale: false,
  });
  const interrupt = new AbortController();
  async function* changes(): AsyncGenerator<ChangePage> {
    yield {
      changes: [{ op: 'put', key, value, revision: 1, expiresAtMs: 0 }],
      since: 's',
      isCaughtUp: true,
      isReset: false,
    };
    interrupt.abort();
  }
  const options = { client, isTTY, input: [Buffer.from('get k')], changes: changes(), signal: interrupt.signal };
  return (await kvctl(line.split(' '), options)).out.toString();
}

for (const line of ['scan', 'find age=1', 'mget k', 'history k', 'txn', 'watch']) {
  test(`${line} gives a pipe the whole value, and a terminal its beginning`, async (t) => {
    t.regex(await printed(line, false), / x{100} {2}two spaces\\nend \n$/);
    t.regex(await printed(line, true), / x{59}…\n$/);
  });
}

test('a table has its values in the chosen encoding', async (t) => {
  t.true((await printed('scan --value-encoding base64', false)).endsWith(` ${value.toString('base64')}\n`));
});
