/** A console over a fake client, for tests of its HTTP requests. */
import type { ExecutionContext } from 'ava';
import { nodeId } from '../../../../src/base/index.js';
import type { MapBucket } from '../../../../src/protocol/wire/index.js';
import { startConsole } from '../../../../src/tools/console/index.js';
import type { ConsoleCommandFields, ConsoleQueryFields } from '../../../../src/tools/console/messages/requests.js';
import { aBucket, aClusterMap, aMapShard } from '../../../support/builders/maps.js';
import { FakeClient } from '../../../support/fakes/fake-client.js';

export const idOf = (key: string | Buffer): string => Buffer.from(key).toString('base64url');

/** No timer fires, so the console polls the cluster only once. */
const clock = { nowMs: () => 0, wallMs: () => 50_000, after: () => ({ cancel() {} }), defer: setImmediate };

export async function served(t: ExecutionContext, buckets: readonly MapBucket[] = [aBucket()]) {
  const client = new FakeClient();
  const nodes = [nodeId('n1'), nodeId('n2')];
  const shard = aMapShard({ id: 1 as never, arcStart: 0, arcEnd: 2 ** 32 }, nodes);
  const map = aClusterMap(nodes, [shard], { buckets });
  client.clusterMap = { map, leaders: [] };
  client.onManage = (request) =>
    request.op === 'map' ? { map } : { done: true, epoch: 2, bucket: buckets[0] as MapBucket };
  const others = {
    formatFinding: () => '',
    changes: async function* () {},
    fetchHotKeys: async () => ({ keys: [], advice: [] }),
  };
  const { url, close } = await startConsole({ client, clock, timeoutMs: 1000, ...others }, 0, new Map());
  t.teardown(close);
  /** Rejects with an error that has the fields of the console's error response. */
  const responseOf = async <Answer>(response: Response): Promise<Answer> => {
    const answer = (await response.json()) as Answer & { error: { message: string; code: string; fields: object } };
    if (response.ok) return answer;
    throw Object.assign(new Error(answer.error.message), answer.error);
  };
  return {
    client,
    url,
    async get<Answer>(
      path: keyof ConsoleQueryFields,
      query: Readonly<Record<string, string | null>> = {},
    ): Promise<Answer> {
      const given = Object.entries(query).filter((field): field is [string, string] => field[1] !== null);
      return responseOf(await fetch(`${url}${path}?${new URLSearchParams(given)}`));
    },
    async post(path: keyof ConsoleCommandFields, fields: object): Promise<unknown> {
      const headers = { 'content-type': 'application/json' };
      return responseOf(await fetch(url + path, { method: 'POST', headers, body: JSON.stringify(fields) }));
    },
  };
}
